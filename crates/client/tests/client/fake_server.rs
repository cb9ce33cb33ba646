//! HTTP server on a real socket. Each test scripts its responses and faults.

use std::sync::{Arc, Mutex};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

/// A received request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seen {
    /// Method and target, for example `GET /v1/queues`.
    pub(crate) line: String,
    /// Value of the `Idempotency-Key` header.
    pub(crate) key: Option<String>,
    /// Value of the `Authorization` header.
    pub(crate) authorization: Option<String>,
    /// Value of the `Prefer` header.
    pub(crate) prefer: Option<String>,
    /// Value of the `User-Agent` header.
    #[allow(dead_code, reason = "only the tests of the command line read it")]
    pub(crate) user_agent: Option<String>,
    pub(crate) body: String,
}

/// Reaction to a request.
pub(crate) enum Reply {
    /// Responds with this status and JSON.
    Json(u16, String),
    /// Responds with this JSON in the name of a node.
    FromNode(u64, String),
    /// Closes the connection without a response.
    Close,
    /// Keeps the connection open without a response.
    Hang,
}

impl Reply {
    /// Responds with a problem document that has this code.
    pub(crate) fn problem(code: ferry_api::Code) -> Self {
        let problem = ferry_api::Problem::new(code, "rejected by the test");
        let json = serde_json::to_string(&problem).expect("a problem has a JSON form");
        Self::Json(problem.status, json)
    }
}

/// A running server, which stops when it is dropped.
pub(crate) struct FakeServer {
    pub(crate) url: String,
    seen: Arc<Mutex<Vec<Seen>>>,
    _loops: JoinSet<()>,
}

impl FakeServer {
    /// Starts a server. `script` is called with the number of earlier requests and the request.
    pub(crate) async fn start(
        script: impl Fn(usize, &Seen) -> Reply + Send + Sync + 'static,
    ) -> Self {
        Self::start_as("http", None, script).await
    }

    /// Starts a server that only accepts TLS connections.
    pub(crate) async fn start_tls(
        tls: TlsAcceptor,
        script: impl Fn(usize, &Seen) -> Reply + Send + Sync + 'static,
    ) -> Self {
        Self::start_as("https", Some(tls), script).await
    }

    async fn start_as(
        scheme: &str,
        tls: Option<TlsAcceptor>,
        script: impl Fn(usize, &Seen) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("a bound socket has an address");
        let seen = Arc::new(Mutex::new(Vec::new()));
        let mut loops = JoinSet::new();
        let (script, log) = (Arc::new(script), seen.clone());
        loops.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let (script, log, tls) = (script.clone(), log.clone(), tls.clone());
                connections.spawn(async move {
                    match tls {
                        None => serve(stream, &*script, &log).await,
                        Some(tls) => {
                            if let Ok(stream) = tls.accept(stream).await {
                                serve(stream, &*script, &log).await;
                            }
                        }
                    }
                });
            }
        });
        Self { url: format!("{scheme}://{address}"), seen, _loops: loops }
    }

    pub(crate) fn seen(&self) -> Vec<Seen> {
        self.seen.lock().expect("nothing panics while holding the lock").clone()
    }
}

/// Returns a URL at which nothing listens.
pub(crate) async fn dead_url() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    format!("http://{}", listener.local_addr().expect("a bound socket has an address"))
}

async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    script: &(dyn Fn(usize, &Seen) -> Reply + Send + Sync),
    log: &Mutex<Vec<Seen>>,
) {
    while let Some(request) = read(&mut stream).await {
        let number = {
            let mut log = log.lock().expect("nothing panics while holding the lock");
            log.push(request.clone());
            log.len() - 1
        };
        let (status, node, body) = match script(number, &request) {
            Reply::Json(status, body) => (status, String::new(), body),
            Reply::FromNode(node, body) => (200, format!("ferry-node: {node}\r\n"), body),
            Reply::Close => return,
            Reply::Hang => std::future::pending().await,
        };
        let length = body.len();
        let response =
            format!("HTTP/1.1 {status} X\r\n{node}content-length: {length}\r\n\r\n{body}");
        if stream.write_all(response.as_bytes()).await.is_err() {
            return;
        }
    }
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Option<Seen> {
    let mut bytes = Vec::new();
    let head = loop {
        if let Some(end) = bytes.windows(4).position(|four| four == b"\r\n\r\n") {
            break end + 4;
        }
        if stream.read_buf(&mut bytes).await.ok()? == 0 {
            return None;
        }
    };
    let text = String::from_utf8(bytes[..head].to_vec()).expect("the client writes ASCII");
    let header = |name: &str| {
        let prefix = format!("{name}: ");
        text.lines().find_map(|line| line.strip_prefix(&prefix)).map(str::to_owned)
    };
    let length = header("content-length").map_or(0, |text| text.parse().expect("a number"));
    while bytes.len() < head + length {
        if stream.read_buf(&mut bytes).await.ok()? == 0 {
            return None;
        }
    }
    let line = text.lines().next().unwrap_or_default().trim_end_matches(" HTTP/1.1").to_owned();
    let body = String::from_utf8(bytes[head..].to_vec()).expect("the client writes UTF-8");
    let (key, authorization) = (header("idempotency-key"), header("authorization"));
    Some(Seen {
        line,
        key,
        authorization,
        prefer: header("prefer"),
        user_agent: header("user-agent"),
        body,
    })
}
