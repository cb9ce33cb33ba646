use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use ferry_api::Secret;
use ferry_tls::Authorities;
use hyper::header::HeaderValue;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::connection::SharedConnections;
use super::server::Server;
use crate::RequestError;

/// The protocol, the trusted authority and the API key with which the benchmark connects to nodes.
#[derive(Clone)]
pub struct Transport {
    pub(super) is_http2: bool,
    /// The value of the `Authorization` header.
    pub(super) authorization: Option<HeaderValue>,
    pub(super) http2: Arc<Mutex<SharedConnections>>,
    tls: TlsConnector,
}

impl Transport {
    /// Returns the transport for nodes with these URLs. `authority` contains certificates in PEM
    /// format; by default, the authorities of the system are trusted.
    ///
    /// # Errors
    /// If the authorities cannot be loaded.
    pub fn new(
        urls: &[String],
        is_http2: bool,
        authority: Option<&[u8]>,
        api_key: Option<&Secret>,
    ) -> Result<Self, RequestError> {
        let authorities = match authority {
            Some(pem) => Authorities::Pem(pem),
            None if urls.iter().any(|url| url.starts_with("https:")) => Authorities::System,
            None => Authorities::None,
        };
        let authorization = api_key.map(|secret| {
            let value = HeaderValue::try_from(secret.authorization());
            let mut value = value.expect("a secret is printable ASCII");
            value.set_sensitive(true);
            value
        });
        let mut tls = authorities.client_config().map_err(RequestError::new)?;
        tls.alpn_protocols = vec![if is_http2 { b"h2".into() } else { b"http/1.1".into() }];
        let tls = TlsConnector::from(Arc::new(tls));
        Ok(Self { is_http2, authorization, http2: Arc::default(), tls })
    }

    /// Returns the transport for a cluster that needs neither TLS nor an API key.
    pub(super) fn plain(is_http2: bool) -> Self {
        Self::new(&[], is_http2, None, None).expect("there is no authority to load")
    }

    pub(super) async fn connect(&self, server: &Server) -> io::Result<Stream> {
        let stream = TcpStream::connect(server.address()).await?;
        stream.set_nodelay(true)?;
        if !server.uses_tls() {
            return Ok(Stream::Plain(stream));
        }
        let name = server.address().0.to_owned().try_into().map_err(io::Error::other)?;
        Ok(Stream::Tls(Box::new(self.tls.connect(name, stream).await?)))
    }
}

/// Offers no vectored writes. With them, HTTP/2 would send each request in its own system call.
pub(super) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(context),
            Self::Tls(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
