//! Slows a bulk operation down to its user's rate limit. The timeout does not apply to that wait:
//! the cluster is working, and has said when to continue.

use kvorum_client::{Error, Scan, TypedPage};

/// Waits if `result` is a rejection because of the rate limit, and returns whether it was.
pub(crate) async fn waited_out<T>(result: &Result<T, Error>) -> bool {
    let Err(Error::RateLimited { retry_after, .. }) = result else { return false };
    tokio::time::sleep(*retry_after).await;
    true
}

/// Fetches the next page of a scan, as soon as the rate limit allows it.
pub(crate) async fn next_page(scan: &mut Scan) -> Result<Option<TypedPage>, Error> {
    loop {
        let page = scan.next_typed_page().await;
        if !waited_out(&page).await {
            return page;
        }
    }
}
