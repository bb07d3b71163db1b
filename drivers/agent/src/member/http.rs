//! A read-only HTTP endpoint for probes and scrapers: health, metrics, members and the leader.
//!
//! One thread serves all clients, so that they never access the node concurrently. Slow clients are
//! disconnected, and the number of clients is limited.

use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::runtime;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::base::failure::Failure;
use crate::member::handler::RequestHandler;
use crate::protocol::Reply;
use crate::protocol::prometheus::{self, Labels};

/// The maximum number of concurrent clients. Additional clients are disconnected immediately.
const CLIENTS_MAX: usize = 64;
/// The timeout for receiving the request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a whole connection, including the response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(20);

const TEXT_CONTENT_TYPE: &str = "text/plain; charset=utf-8";
const JSON_CONTENT_TYPE: &str = "application/json";

const INDEX_PAGE: &str = "/health   200 if this member is healthy, otherwise 503, with the reason
/metrics  counters and gauges in the Prometheus text format
/members  all members, as `bruit members --json`
/leader   the current leader, as `bruit leader --json`
";

/// What a client may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Audience {
    Trusted,
    /// Everything except the members, with their tags and metadata.
    Monitoring,
}

/// Binds the address of `--http`, before the member starts.
pub(crate) fn bind(addr: SocketAddr) -> Result<TcpListener, Failure> {
    let bound = TcpListener::bind(addr).and_then(|listener| {
        listener.set_nonblocking(true)?;
        Ok(listener)
    });
    bound.map_err(|error| {
        Failure::Refused(if error.kind() == io::ErrorKind::AddrInUse {
            format!("--http: address {addr} is already in use; choose a different port")
        } else {
            format!("--http: cannot listen at {addr}: {error}")
        })
    })
}

/// Serves HTTP on a new thread, until the process exits.
pub(crate) fn serve(listener: TcpListener, handler: Arc<RequestHandler>) -> io::Result<()> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let listener = {
        let _entered = runtime.enter();
        tokio::net::TcpListener::from_std(listener)?
    };
    let serve = move || {
        let tasks = tokio::task::LocalSet::new();
        tasks.block_on(&runtime, accept(listener, handler));
    };
    thread::Builder::new().name("bruit-http".to_owned()).spawn(serve).map(drop)
}

async fn accept(listener: tokio::net::TcpListener, handler: Arc<RequestHandler>) {
    let permits = Arc::new(Semaphore::new(CLIENTS_MAX));

    // Probes need a wildcard address, which must not publish what the members' traffic encrypts. A loopback
    // client is no exception, because a mesh sidecar forwards remote requests from such an address.
    let is_wildcard = listener.local_addr().is_ok_and(|addr| addr.ip().to_canonical().is_unspecified());

    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The process is probably out of file descriptors, which are freed as clients disconnect.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else { continue };

        let audience =
            if is_wildcard && handler.has_encryption() { Audience::Monitoring } else { Audience::Trusted };
        let handler = Arc::clone(&handler);
        let service = service_fn(move |request: Request<Incoming>| {
            let response = route(request.method(), request.uri(), audience, &handler);
            async move { Ok::<_, Infallible>(response) }
        });
        let mut server = http1::Builder::new();
        server
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .keep_alive(false)
            .half_close(true);

        tokio::task::spawn_local(async move {
            // Disconnects and invalid requests affect only this client, so they are not logged.
            let _ = timeout(CONNECTION_TIMEOUT, server.serve_connection(TokioIo::new(stream), service)).await;
            drop(permit);
        });
    }
}

/// Returns the response to a request. HEAD is handled like GET, and hyper omits the body.
fn route(method: &Method, uri: &Uri, audience: Audience, handler: &RequestHandler) -> Response<Full<Bytes>> {
    let allowed = HeaderValue::from_static("GET, HEAD, OPTIONS");
    if method == Method::OPTIONS {
        // Some load balancers use OPTIONS for health checks.
        let mut response = route(&Method::HEAD, uri, audience, handler);
        response.headers_mut().insert(ALLOW, allowed);
        *response.body_mut() = Full::default();
        return response;
    }

    if method != Method::GET && method != Method::HEAD {
        let mut response = respond(
            StatusCode::METHOD_NOT_ALLOWED,
            TEXT_CONTENT_TYPE,
            "method not allowed: this endpoint is read-only and supports GET and HEAD\n",
        );
        response.headers_mut().insert(ALLOW, allowed);
        return response;
    }

    let json = |reply: Reply| match serde_json::to_string(&reply) {
        Ok(text) => respond(StatusCode::OK, JSON_CONTENT_TYPE, text + "\n"),
        Err(error) => respond(StatusCode::INTERNAL_SERVER_ERROR, TEXT_CONTENT_TYPE, format!("{error}\n")),
    };
    match uri.path() {
        "/" => respond(StatusCode::OK, TEXT_CONTENT_TYPE, INDEX_PAGE),
        "/health" => {
            let health = handler.health();
            let status = if health.healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            respond(status, TEXT_CONTENT_TYPE, health.text())
        }
        "/metrics" => {
            let omit_labels =
                uri.query().is_some_and(|query| query.split('&').any(|parameter| parameter == "labels=none"));
            let labels = if omit_labels { Labels::Scraper } else { Labels::Own };
            respond(
                StatusCode::OK,
                bruit::Metrics::CONTENT_TYPE,
                prometheus::render(&handler.stats(), labels),
            )
        }
        "/members" if audience == Audience::Monitoring => respond(
            StatusCode::FORBIDDEN,
            TEXT_CONTENT_TYPE,
            "forbidden: an encrypted member does not list the members on a wildcard address; use `bruit members`, \
             or give --http a specific address\n",
        ),
        "/members" => json(Reply::Members(handler.member_entries())),
        "/leader" => json(Reply::Leader(handler.leader())),
        _ => respond(
            StatusCode::NOT_FOUND,
            TEXT_CONTENT_TYPE,
            format!("not found; available paths:\n{INDEX_PAGE}"),
        ),
    }
}

fn respond(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
