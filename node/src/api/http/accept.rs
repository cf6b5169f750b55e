//! The connections of HTTP clients: their number, their timeouts, and TLS.

use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::server::conn::http1::Builder;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{self, Runtime};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Sleep, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::ApiError;
use crate::peers::NEEDS_TLS;
use crate::peers::strangers::{self, ConnectionPermit, Strangers, Visitor};
use crate::system::{file_limit, is_reserved};
use crate::tls::{MAX_RECORD_BYTES, Tls};

/// The maximum number of connections at the same time.
pub(crate) const MAX_CONNECTIONS: usize = 10_000;
/// The further connections for health checks, the status and other nodes, and their timeout.
const MAX_SPARE_CONNECTIONS: u64 = 64;
const SPARE_TIMEOUT: Duration = Duration::from_secs(2);
/// The size of a connection's buffers, and so the limit for the head of a request. An idle connection keeps them.
const MAX_BUFFER_BYTES: usize = 32 << 10;
/// The timeout for a TLS handshake, and for a client that does not read its answer.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for the head of the next request, as in nginx. A request that meets the close is lost, so it is longer
/// than the idle time of load balancers, and not a time for which programs like to sleep.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// The maximum number of connections that [`linger`], and the silence that ends that.
const MAX_LINGERING: u64 = 256;
const LINGER_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a connection could not be accepted, for instance because too many files are
/// open.
const PAUSE: Duration = Duration::from_millis(100);

/// The first byte of every connection with TLS.
const HANDSHAKE: u8 = 22;

/// The thread for TLS handshakes. Each signs for up to milliseconds, so a burst would hold up the links.
static HANDSHAKES: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    runtime::Builder::new_multi_thread().worker_threads(1).thread_name("handshakes").enable_time().build()
});

/// True once the process stops. Each connection that it waits for has a receiver.
static STOPPING: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);

/// Answers the requests of a port.
pub(crate) type Routes = Arc<dyn Fn(Request, &Connection) -> BoxFuture<'static, Response> + Send + Sync>;

pub(crate) struct Connection {
    pub(super) visitor: Visitor,
    #[cfg_attr(not(any(test, feature = "s3")), expect(dead_code, reason = "only S3 has permits"))]
    permit: ConnectionPermit,
    /// True if it is beyond the limit. It ends after one request.
    pub(super) is_spare: bool,
}

/// Returns routes whose requests also have the permit of their connection.
#[cfg(any(test, feature = "s3"))]
pub(crate) fn with_permits(router: Router) -> Routes {
    Arc::new(move |mut request, connection| {
        request.extensions_mut().insert(connection.permit.clone());
        route(router.clone(), request, connection)
    })
}

/// Passes a request to a router, with its [`Visitor`] as an extension.
pub(super) fn route(
    router: Router,
    mut request: Request,
    connection: &Connection,
) -> BoxFuture<'static, Response> {
    request.extensions_mut().insert(connection.visitor.clone());
    TowerToHyperService::new(router).call(request).map(|Ok(answer)| answer).boxed()
}

/// Returns an error, written by hand since no request was read. The connection ends after it.
fn last(status: &str, error: &ApiError) -> String {
    let body = error.body() + "\n";
    let head = format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Type: application/json");
    format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

/// Answers the requests of all connections. With a password, each begins as a stranger.
pub(crate) async fn serve(
    listener: TcpListener,
    routes: Routes,
    tls: Arc<Tls>,
    max: usize,
    has_password: bool,
) {
    let spare = MAX_SPARE_CONNECTIONS.min(file_limit() / 16) as usize;
    let [room, spare] = [max, spare.min(max)].map(|places| Arc::new(Semaphore::new(places)));
    let mut strangers = Strangers::new();
    for count in 1..=usize::MAX {
        if count.is_multiple_of(strangers::MAX_BURST) {
            tokio::task::yield_now().await;
            // The earlier handshakes are ahead in the queue of their thread.
            if let Some(Ok(thread)) = tls.is_on().then(|| &*HANDSHAKES) {
                _ = thread.spawn(async {}).await;
            }
        }
        let Ok((mut stream, _)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        let place = room.clone().try_acquire_owned().ok().filter(|_| !is_reserved(&stream));
        let is_spare = place.is_none();
        let Some(place) = place.or_else(|| spare.clone().try_acquire_owned().ok()) else {
            let full = last("503 Service Unavailable\r\nRetry-After: 1", &ApiError::too_many_connections());
            // The answer must not hold up the next connection, and with TLS it would need a handshake.
            if !tls.is_on() {
                tokio::spawn(async move { timeout(PAUSE, stream.write_all(full.as_bytes())).await });
            }
            continue;
        };
        // Small answers must not wait for the acknowledgement of earlier ones.
        _ = stream.set_nodelay(true);
        let (routes, tls, visitor) = (routes.clone(), tls.http(), Visitor::new());
        if has_password {
            visitor.queue(&mut strangers);
        } else {
            visitor.authenticate();
        }
        tokio::spawn(async move {
            let task = async {
                let stream = TimedStream::new(stream, TIMEOUT, visitor.clone());
                let Some(tls) = tls else {
                    return answer(stream, routes, is_spare, &visitor).await;
                };
                // The handshake has a timeout too. Otherwise a client that sends nothing would
                // keep its place.
                if let Ok(Ok(stream)) = timeout(max_wait(is_spare, TIMEOUT), begin(stream, &tls)).await {
                    answer(stream, routes, is_spare, &visitor).await;
                }
            };
            visitor.supervise(task).await;
            drop(place);
        });
    }
}

fn max_wait(is_spare: bool, usual: Duration) -> Duration {
    if is_spare { SPARE_TIMEOUT } else { usual }
}

/// Answers the requests of a connection.
async fn answer(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    routes: Routes,
    is_spare: bool,
    visitor: &Visitor,
) {
    let about = Connection { visitor: visitor.clone(), permit: ConnectionPermit::default(), is_spare };
    let service =
        service_fn(|request: hyper::Request<_>| routes(request.map(Body::new), &about).map(Ok::<_, !>));
    let mut builder = Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(max_wait(is_spare, IDLE_TIMEOUT))
        .max_buf_size(MAX_BUFFER_BYTES)
        .keep_alive(!is_spare);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service).with_upgrades());
    // A node that is stopping still takes the calls of Raft, and does not wait for their connections.
    let mut stop = Some(STOPPING.subscribe()).filter(|stop| !*stop.borrow());
    if let Some(stop) = &mut stop {
        tokio::select! {
            biased;
            _ = &mut connection => return,
            _ = stop.changed() => connection.as_mut().graceful_shutdown(),
        }
    }
    // An error means that the client has left in the middle of a request, which is nothing to
    // report.
    _ = connection.await;
}

/// Closes the connections of all ports, each after the answer that it has begun.
pub(crate) async fn drain() {
    STOPPING.send_replace(true);
    STOPPING.closed().await;
}

/// Returns true once the process has begun to stop.
pub(crate) fn is_stopping() -> bool {
    *STOPPING.borrow()
}

/// Waits until the process begins to stop.
pub(super) async fn stopping() {
    _ = STOPPING.subscribe().wait_for(|is_stopping| *is_stopping).await;
}

/// Begins TLS. A client that speaks plain HTTP receives an error that says so.
async fn begin(mut stream: TimedStream, tls: &TlsAcceptor) -> io::Result<TlsStream<TimedStream>> {
    let mut first = [0];
    if stream.stream.peek(&mut first).await? == 1 && first[0] != HANDSHAKE {
        let error = ApiError::bad("needs_tls", "this port speaks HTTPS", "write the address as https://");
        stream.write_all(last(NEEDS_TLS, &error).as_bytes()).await?;
        stream.shutdown().await?;
        return Err(io::ErrorKind::InvalidData.into());
    }
    // Unlike a single task, a set ends when it is dropped.
    let (mut handshake, thread) = (JoinSet::new(), HANDSHAKES.as_ref().map_err(io::Error::kind)?);
    handshake.spawn_on(tls.accept(stream), thread.handle());
    let mut stream = handshake.join_next().await.ok_or(io::ErrorKind::Interrupted)???;
    // The record with the end of the head, and so with the password, may be filled with the body.
    stream.get_mut().0.read_quota = strangers::MAX_BYTES + MAX_RECORD_BYTES;
    Ok(stream)
}

/// A connection that times out if the other side does not read for too long. Its answer would otherwise
/// stay in memory. It reads little from a stranger.
struct TimedStream {
    stream: TcpStream,
    max_wait: Duration,
    /// The end of the present wait.
    limit: Option<Pin<Box<Sleep>>>,
    visitor: Visitor,
    /// The bytes that may still be read before the authentication.
    read_quota: usize,
}

impl TimedStream {
    fn new(stream: TcpStream, max_wait: Duration, visitor: Visitor) -> Self {
        TimedStream { stream, max_wait, limit: None, visitor, read_quota: strangers::MAX_BYTES }
    }

    /// Returns the outcome of a write of `parts`, or an error once the socket has taken nothing for too long.
    fn limited(
        &mut self,
        poll: Poll<io::Result<usize>>,
        parts: &[io::IoSlice<'_>],
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if poll.is_ready() {
            self.limit = None;
            return poll;
        }
        ready!(self.limit.get_or_insert_with(|| Box::pin(sleep(self.max_wait))).as_mut().poll(context));
        self.limit = None;
        // Linux reports room only when a third of the buffer is free, which takes a slow client minutes.
        let sent = SockRef::from(&self.stream).send_vectored(parts);
        Poll::Ready(sent.map_err(|_| io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for TimedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // This is no error, since hyper may read a part of the body before the password in the head
        // is checked. `Visitor::supervise` wakes the task, or ends it.
        if self.read_quota == 0 && !self.visitor.is_authenticated() {
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        let poll = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.read_quota = self.read_quota.saturating_sub(buffer.filled().len() - before);
        poll
    }
}

impl AsyncWrite for TimedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.limited(poll, &[io::IoSlice::new(bytes)], context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        self.limited(poll, parts, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context).map_ok(|()| linger(&self.stream))
    }
}

/// Discards the input of a closed connection until that ends (a lingering close). The rest of a refused upload would
/// reset the connection, and its client would report a broken pipe instead of the answer.
///
/// This has a task and a limit of its own, so the connection's buffers and permits are free meanwhile.
fn linger(stream: &TcpStream) {
    static ROOM: LazyLock<Semaphore> =
        LazyLock::new(|| Semaphore::new(MAX_LINGERING.min(file_limit() / 32) as usize));
    let Ok(place) = ROOM.try_acquire() else { return };
    let socket = SockRef::from(stream).try_clone().ok().filter(|socket| !is_reserved(socket));
    let Some(Ok(mut stream)) = socket.map(|socket| TcpStream::from_std(socket.into())) else { return };
    tokio::spawn(timeout(TIMEOUT, async move {
        let mut bytes = vec![0; 16 << 10];
        while let Ok(Ok(1..)) = timeout(LINGER_TIMEOUT, stream.read(&mut bytes)).await {}
        drop(place);
    }));
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::time::Instant;

    use super::*;
    use crate::config::Serve;

    #[tokio::test]
    async fn a_client_that_takes_nothing_is_left() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut stream =
            TimedStream::new(listener.accept().await.unwrap().0, Duration::from_millis(50), Visitor::new());
        let error = stream.write_all(&vec![0; 100 << 20]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_takes_less_than_a_third_of_the_buffer_stays() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut stream = TimedStream::new(listener.accept().await.unwrap().0, TIMEOUT, Visitor::new());
        let piece = vec![0; 1 << 16];
        while stream.write(&piece).await.is_ok() {}
        for _ in 0..3 {
            io::Read::read_exact(&mut client, &mut vec![0; 1 << 18]).unwrap();
            std::thread::sleep(Duration::from_millis(100));
            stream.write_all(&piece).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_client_that_sends_all_of_a_refused_body_gets_the_answer() {
        for is_stranger in [false, true] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let tls = Arc::new(Tls::new(&Serve::default()).unwrap());
            tokio::spawn(serve(listener, with_permits(Router::new()), tls, 1, is_stranger));
            let (body, mut answer) = (vec![0; 32 << 20], String::new());
            let head = format!("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: {}\r\n\r\n", body.len());
            client.write_all(head.as_bytes()).await.unwrap();
            client.write_all(&body).await.unwrap();
            client.read_to_string(&mut answer).await.unwrap();
            assert!(answer.starts_with("HTTP/1.1 404 "), "{answer}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lingering_close_holds_up_nothing_and_ends_although_the_client_sends() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (stream, begun) = (listener.accept().await.unwrap().0, Instant::now());
        TimedStream::new(stream, TIMEOUT, Visitor::new()).shutdown().await.unwrap();
        assert!(begun.elapsed() < LINGER_TIMEOUT);
        while io::Write::write(&mut client, b"x").is_ok() {
            assert!(begun.elapsed() < 2 * TIMEOUT);
            sleep(PAUSE).await;
        }
        assert!(begun.elapsed() >= LINGER_TIMEOUT);
    }

    #[tokio::test]
    async fn more_connections_than_there_is_room_for_are_refused_and_those_before_are_served() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (routes, tls) = (Router::new().route("/", get(|| async { "here" })), Tls::new(&Serve::default()));
        tokio::spawn(serve(listener, with_permits(routes), Arc::new(tls.unwrap()), 1, false));
        let ask = async |stream: &mut TcpStream| {
            stream.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
            let mut answer = vec![0; 500];
            let len = stream.read(&mut answer).await.unwrap();
            String::from_utf8(answer[..len].to_vec()).unwrap()
        };
        let mut first = TcpStream::connect(address).await.unwrap();
        assert!(ask(&mut first).await.ends_with("here"));
        let _spare = TcpStream::connect(address).await.unwrap();
        let mut third = TcpStream::connect(address).await.unwrap();
        let mut answer = String::new();
        third.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 503 ") && answer.ends_with("}\n"), "{answer}");
        assert!(ask(&mut first).await.ends_with("here"));
    }
}
