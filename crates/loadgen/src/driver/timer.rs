//! A timer with sub-millisecond resolution. Tokio's timers are coarser than the latency of most
//! operations. Each timer serves one wait at a time.

#[cfg(any(test, not(target_os = "linux")))]
mod thread;
#[cfg(target_os = "linux")]
mod timerfd;

#[cfg(not(target_os = "linux"))]
pub(crate) use thread::Timer;
#[cfg(target_os = "linux")]
pub(crate) use timerfd::Timer;
