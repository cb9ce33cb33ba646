//! Connects to PostgreSQL, and explains its failures. No message quotes the URL.

use std::error::Error as _;
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};

use ferry_types::encoding;
use percent_encoding::percent_decode_str;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_postgres::config::{Host, TargetSessionAttrs};
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::tls::TlsOptions;

const FORM: &str = "it must be one line of the form postgresql://USER:PASSWORD@HOST:PORT/DATABASE";
/// Time for TCP to each address. The handshake gets as much again.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The place of a database URL.
#[non_exhaustive]
pub enum UrlSource {
    /// A file, which is read again for each connection.
    File(PathBuf),
    Text(String),
}

/// A failure of the database, or of the way to it.
#[derive(Debug)]
pub struct DatabaseError {
    pub(crate) message: String,
    /// True if it can pass without a change of the configuration.
    pub(crate) is_temporary: bool,
}

pub(crate) struct Connection {
    pub(crate) client: Client,
    /// Dropping this closes the socket, even while a query waits.
    _socket: JoinSet<Result<(), tokio_postgres::Error>>,
}

impl UrlSource {
    /// Each host has its own time limit. With a common one, frozen hosts would hide the later ones.
    pub(crate) async fn connect(&self) -> Result<Connection, DatabaseError> {
        let url = match self {
            Self::Text(url) => url.clone(),
            Self::File(path) if path.to_string_lossy().contains("://") => {
                return Err(
                    "--database-url-file takes a file; a URL belongs in FERRY_DATABASE_URL"
                        .to_owned()
                        .into(),
                );
            }
            Self::File(path) => File::open(path).and_then(encoding::decode).map_err(|error| {
                format!("cannot read the database URL in {}: {error}", path.display())
            })?,
        };
        let (configs, tls) =
            parse(url.trim()).map_err(|rule| format!("the database URL is invalid: {rule}"))?;
        let (mode, tls) = tls.load()?;
        let mut failures = Vec::new();
        for mut config in configs {
            // The library limits only the time of TCP, which a frozen server still accepts.
            let limit = 2 * config.get_connect_timeout().copied().unwrap_or(CONNECT_TIMEOUT);
            let failure = match timeout(
                limit,
                config.ssl_mode(mode).connect(MakeRustlsConnect::new(tls.clone())),
            )
            .await
            {
                Ok(Ok((client, connection))) => {
                    let mut socket = JoinSet::new();
                    socket.spawn(connection);
                    return Ok(Connection { client, _socket: socket });
                }
                Ok(Err(error)) => DatabaseError::new(&error),
                Err(_) => DatabaseError { message: "no response".into(), is_temporary: true },
            };
            failures.push((format!("{}: {failure}", place(&config)), failure.is_temporary));
        }
        let is_temporary = failures.iter().all(|it| it.1);
        let reasons: Vec<_> = failures.into_iter().map(|it| it.0).collect();
        Err(DatabaseError {
            message: format!("cannot connect to the database at {}", reasons.join("; ")),
            is_temporary,
        })
    }
}

/// Returns the settings for each host.
fn parse(url: &str) -> Result<(Vec<Config>, TlsOptions), String> {
    // SQLAlchemy adds its driver to the scheme.
    let is_known =
        |scheme: &str| matches!(scheme.split('+').next(), Some("postgres" | "postgresql"));
    let (_, rest) = url
        .split_once("://")
        .filter(|it| is_known(it.0) && !url.contains(char::is_control))
        .ok_or(FORM)?;
    // Otherwise, a part of the password would become a name, which messages show.
    if rest.rsplit_once('@').is_some_and(|(credentials, _)| credentials.contains(['@', '?'])) {
        return Err("in a user or password, write @ as %40 and ? as %3F".into());
    }
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (mut tls, mut others) = (TlsOptions::default(), Vec::new());
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        match pair.split_once('=').and_then(|(name, value)| Some((tls.option(name)?, value))) {
            Some((option, value)) => {
                *option = Some(percent_decode_str(value).decode_utf8_lossy().into())
            }
            None => others.push(pair),
        }
    }
    let (credentials, rest) = address.split_at(address.find('@').map_or(0, |at| at + 1));
    let (hosts, database) = rest.split_once('/').unwrap_or((rest, ""));
    let of_host = |host| {
        settings(&format!("{credentials}{host}/{database}"), &others.join("&"), hosts.contains(','))
    };
    Ok((hosts.split(',').map(of_host).collect::<Result<_, _>>()?, tls))
}

fn settings(address: &str, query: &str, has_other_hosts: bool) -> Result<Config, String> {
    let config = format!("postgresql://{address}?{query}").parse::<Config>();
    let mut config = config.map_err(|error| match query.contains("password=") {
        // The name of an unknown option may be the rest of the password.
        true => "check its port and options; in a password, write & as %26".into(),
        false => DatabaseError::new(&error).message,
    })?;
    match config.get_hosts().len() {
        0 => return Err(FORM.into()),
        1 if !has_other_hosts => {}
        _ => _ = config.target_session_attrs(TargetSessionAttrs::ReadWrite),
    }
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(CONNECT_TIMEOUT);
    }
    if config.get_application_name().is_none() {
        config.application_name("ferry relay");
    }
    Ok(config)
}

fn place(config: &Config) -> String {
    let name = |(index, host): (usize, &Host)| match (host, config.get_ports().get(index)) {
        (Host::Tcp(name), Some(port)) => format!("{name}:{port}"),
        (Host::Tcp(name), None) => name.clone(),
        (Host::Unix(path), _) => path.display().to_string(),
    };
    config.get_hosts().iter().enumerate().map(name).collect::<Vec<_>>().join(", ")
}

impl DatabaseError {
    pub(crate) fn new(error: &tokio_postgres::Error) -> Self {
        let Some(reply) = error.as_db_error() else {
            let kind = error.source().and_then(|source| source.downcast_ref()).map(io::Error::kind);
            let message = error.source().map_or_else(|| error.to_string(), ToString::to_string);
            let advice = if message.contains("certificate") {
                "; check sslmode and sslrootcert"
            } else {
                ""
            };
            // TLS reports a wrong certificate as invalid data.
            let is_temporary =
                error.is_closed() || kind.is_some_and(|kind| kind != io::ErrorKind::InvalidData);
            return Self { message: message + advice, is_temporary };
        };
        let (code, message) = (reply.code().code(), reply.message());
        let advice = match code {
            "42P01" | "3F000" => {
                "; check --table, or create it with the SQL of `ferry relay --print-schema`"
            }
            "42703" => "; compare the table with `ferry relay --print-schema`",
            _ => "",
        };
        let is_temporary = match code {
            // PgBouncer uses this code for all its errors.
            "08P01" => {
                !["authentication", "no such", "unsupported"].iter().any(|it| message.contains(it))
            }
            // The classes of connections, transactions, resources, locks and shutdowns.
            _ => ["08", "25", "40", "53", "55", "57"].iter().any(|class| code.starts_with(class)),
        };
        Self { message: [message, advice].concat(), is_temporary }
    }
}

impl From<String> for DatabaseError {
    fn from(message: String) -> Self {
        Self { message, is_temporary: false }
    }
}

impl From<tokio_postgres::Error> for DatabaseError {
    fn from(error: tokio_postgres::Error) -> Self {
        let error = Self::new(&error);
        Self { message: format!("cannot use the outbox table: {error}"), ..error }
    }
}

impl fmt::Display for DatabaseError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message.fmt(out)
    }
}
