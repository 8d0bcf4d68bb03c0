//! The way of a request, in any version of HTTP: guards, route, login, body, and then its endpoint.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use futures_util::future::BoxFuture;
use http::header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE, ORIGIN};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, Version};
use http_body::Body as _;
use kvorum_frontend::arrival::SharedBacklog;
use kvorum_frontend::memory::{Allowance, Charge, Download, Share};
use kvorum_frontend::remote::Remote;
use kvorum_frontend::{Bearer, Host, Http2Guest, HttpBody, Principal, lock};

use crate::endpoints::call::Call;
use crate::endpoints::{batch, keys, pages, transaction, watch};
use crate::error::{ApiError, Code};
use crate::openapi;
use crate::request::body::{self, BodyLimit, discard};
use crate::request::browser::BrowserGuard;
use crate::request::parameters::Parameters;
use crate::request::write_id::WriteId;
use crate::response::Answer;
use crate::routes::{self, Content, Endpoint, ROOT};

/// The most headers of a request in HTTP/1.1.
pub(crate) const MAX_HEADERS: usize = 100;
/// The memory of a request in HTTP/2, without its headers and bodies. In HTTP/1.1, the charge of
/// its connection covers that.
const STREAM_BYTES: usize = 12 << 10;

pub(crate) struct Api {
    pub(crate) host: Arc<dyn Host>,
    browsers: BrowserGuard,
    pub(crate) allowance: Arc<Allowance>,
}

/// The client at the other end of a connection.
pub(crate) struct Caller {
    remote: Remote,
    backlog: SharedBacklog,
    has_left_during_stall: AtomicBool,
    last_login: Mutex<Option<Login>>,
}

struct Login {
    /// A proxy sends the requests of many users over one connection.
    authorization: Vec<HeaderValue>,
    principal: Arc<dyn Principal>,
}

impl Caller {
    pub(crate) fn new(remote: Remote, backlog: SharedBacklog) -> Self {
        Self { remote, backlog, has_left_during_stall: false.into(), last_login: Mutex::default() }
    }

    /// The client has closed its side of the connection, and its input has waited for this node.
    pub(crate) fn note_left_during_stall(&self) {
        self.has_left_during_stall.store(true, Ordering::Relaxed);
    }

    /// A principal applies its present rights, so reusing it lets no revoked token through.
    fn log_in(&self, host: &dyn Host, headers: &HeaderMap) -> Result<Arc<dyn Principal>, ApiError> {
        let authorization = headers.get_all(AUTHORIZATION);
        let mut last_login = lock(&self.last_login);
        if let Some(login) = &*last_login
            && login.authorization.iter().eq(&authorization)
        {
            return Ok(Arc::clone(&login.principal));
        }
        let token = Bearer::of_headers(authorization.iter().map(HeaderValue::as_bytes));
        let principal = host.authenticate(&self.remote, token, None)?;
        let authorization = authorization.iter().cloned().collect();
        *last_login = Some(Login { authorization, principal: Arc::clone(&principal) });
        Ok(principal)
    }

    /// The earliest time at which a write may have arrived. Its timeout counts from then, so that
    /// it does not start after its client has given up and written a newer value elsewhere.
    async fn arrival_of_write(&self) -> Result<Instant, ApiError> {
        let stalled_since = self.backlog.lock().delayed_since();
        if stalled_since.is_some() {
            self.backlog.catch_up().await;
        }
        // A half-close looks the same as a client that has given up, so neither starts a write.
        if self.has_left_during_stall.load(Ordering::Relaxed) {
            let why = "the client closed the connection while this node was stalled; try again";
            return Err(ApiError::new(&Code::UNAVAILABLE, why));
        }
        Ok(stalled_since.unwrap_or_else(Instant::now))
    }
}

impl Api {
    pub(crate) fn new(host: Arc<dyn Host>, browsers: BrowserGuard) -> Self {
        let allowance = Arc::clone(&host.facts().allowance);
        Self { host, browsers, allowance }
    }

    pub(crate) async fn answer(
        &self,
        request: Request<HttpBody>,
        caller: &Caller,
    ) -> Response<HttpBody> {
        let (head, mut body) = request.into_parts();
        let answer = match self.dispatch(&head, &mut body, caller).await {
            Ok(answer) => answer.counted(&self.allowance, &caller.remote),
            Err(error) if let Some(events) = watch::passing_failure(&head, &error) => events,
            Err(error) if body.is_end_stream() => error.into(),
            // The next request would be behind the rest of this one.
            Err(error) if head.version < Version::HTTP_2 => {
                Answer::from(error).header(CONNECTION, "close")
            }
            Err(error) => {
                // An unread body resets the stream, and `curl` then drops the response.
                discard(body).await;
                error.into()
            }
        };
        if head.method == Method::HEAD { answer.into_head() } else { answer.into_response() }
    }

    async fn dispatch(
        &self,
        head: &Parts,
        body: &mut HttpBody,
        caller: &Caller,
    ) -> Result<Answer, ApiError> {
        if head.version < Version::HTTP_2 && head.headers.len() > MAX_HEADERS {
            let count = head.headers.len();
            let why = format!("the request has {count} headers; at most {MAX_HEADERS} are allowed");
            return Err(ApiError::new(&Code::TOO_MANY_HEADERS, why));
        }
        self.browsers.check_origin(head)?;
        let target = routes::find(&head.method, head.uri.path())?;
        let route = target.route;
        if route.endpoint == Endpoint::Description {
            return Ok(Answer::json(StatusCode::OK, &openapi::document()));
        }
        let principal = caller.log_in(&*self.host, &head.headers)?;
        if principal.is_anonymous() && !caller.remote.is_encrypted() {
            self.browsers.check_host(head)?;
        }
        let parameters = Parameters::parse(route, head)?;
        let limit = match route.body {
            Content::Value => BodyLimit::Pair {
                key_bytes: target.key.len(),
                max_bytes: principal.max_pair_bytes(&target.keyspace),
            },
            Content::Json(_) => BodyLimit::Json,
            Content::None | Content::Events | Content::Text => BodyLimit::None,
        };
        let upload = match body::read(body, head.version, limit, &self.allowance).await {
            // The limit of a keyspace that the client cannot write is not its real mistake.
            Err(error) if *error.code == Code::TOO_LARGE && route.body == Content::Value => {
                return Err(self
                    .check_writable(&*principal, &target.keyspace)
                    .err()
                    .unwrap_or(error));
            }
            upload => upload?,
        };
        let mut arrived = Instant::now();
        if !head.method.is_safe() {
            // The client does not see the wait for memory either.
            arrived = caller.arrival_of_write().await? - upload.waited;
        }
        let call = Call::new(
            &*self.host,
            principal,
            target,
            parameters,
            upload.bytes.clone(),
            arrived,
            Download::new(&self.allowance, caller.remote.clone()),
        )?;

        // The large futures are boxed, so that a get or put need not move their bytes.
        let answer = match route.endpoint {
            Endpoint::Get => keys::get(&call).await?,
            Endpoint::Put => keys::put(&call).await?,
            Endpoint::Delete => Box::pin(keys::delete(&call)).await?,
            Endpoint::Increment => keys::increment(&call).await?,
            Endpoint::Batch => Box::pin(batch::run(&call)).await?,
            Endpoint::Range => Box::pin(pages::range(&call)).await?,
            Endpoint::Scan => Box::pin(pages::scan(&call)).await?,
            Endpoint::Transaction => Box::pin(transaction::run(&call)).await?,
            Endpoint::Watch => Box::pin(watch::start(&call)).await?,
            Endpoint::NewId => Answer::text(WriteId::issue(&*self.host)?.to_string()),
            Endpoint::Description => unreachable!("the description needs no login"),
        };
        if call.has_counted_fallback() {
            return Ok(answer.header(keys::SLOPPY_QUORUM, true));
        }
        Ok(answer)
    }

    /// The right comes first, so that a client without it cannot tell whether the keyspace exists.
    fn check_writable(&self, principal: &dyn Principal, keyspace: &str) -> Result<(), ApiError> {
        if !principal.rights()?.may_write(keyspace) {
            let why = format!(
                "permission denied: this client may not write the keyspace `{keyspace}`; check its \
                 name, and the token"
            );
            return Err(ApiError::new(&Code::FORBIDDEN, why));
        }
        if self
            .host
            .with_view(|view| view.layout.is_some() && view.catalog.by_name(keyspace).is_none())
        {
            let why = format!("there is no keyspace `{keyspace}`; see `kvctl keyspace list`");
            return Err(ApiError::invalid(why));
        }
        Ok(())
    }
}

impl Http2Guest for Api {
    fn claims(&self, uri: &Uri, headers: &HeaderMap) -> bool {
        // gRPC's server ignores the content type, but a page of another site can send a call only
        // with a wrong one. Such a request comes here to be refused.
        let is_grpc = |value: &HeaderValue| value.as_bytes().starts_with(b"application/grpc");
        uri.path().starts_with(ROOT)
            || headers.contains_key(ORIGIN) && !headers.get(CONTENT_TYPE).is_some_and(is_grpc)
    }

    fn respond(
        self: Arc<Self>,
        request: Request<HttpBody>,
        remote: Remote,
        backlog: SharedBacklog,
    ) -> BoxFuture<'static, Response<HttpBody>> {
        let headers = request.headers().values().map(HeaderValue::len).sum::<usize>();
        let url = request.uri().path_and_query().map_or(0, |url| url.as_str().len());
        let bytes = STREAM_BYTES + 2 * (headers + url);
        let Some(charge) = Charge::try_new(&self.allowance, bytes, Share::ThreeQuarters) else {
            let why = "too many requests are in flight for the node's --memory; try again, or use \
                       another node";
            let refusal = Answer::from(ApiError::new(&Code::OVERLOADED, why));
            return Box::pin(std::future::ready(refusal.into_response()));
        };
        Box::pin(async move {
            let _charge = charge;
            self.answer(request, &Caller::new(remote, backlog)).await
        })
    }
}
