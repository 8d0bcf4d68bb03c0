//! Owns waiting for less than a millisecond: the runtime's own timers are coarser than most
//! operations are long. A timer serves one wait at a time.

#[cfg(any(test, not(target_os = "linux")))]
mod thread;
#[cfg(target_os = "linux")]
mod timerfd;

#[cfg(not(target_os = "linux"))]
pub(crate) use thread::Timer;
#[cfg(target_os = "linux")]
pub(crate) use timerfd::Timer;
