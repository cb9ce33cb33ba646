//! Reads a connection string and the `PG*` variables as libpq does, and the additions of common ORMs.
//! No message quotes a value.

use std::collections::BTreeMap;
use std::env;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;

const FORM: &str = "it must be one line of the form postgresql://USER:PASSWORD@HOST:PORT/DATABASE";

/// The parameters that have variables, other than those named `PG` and their name in upper case.
const VARIABLES: [(&str, &str); 8] = [
    ("dbname", "PGDATABASE"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS"),
    ("require_auth", "PGREQUIREAUTH"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
];
const WITH_VARIABLES: &str = "host hostaddr port user password passfile options sslmode sslnegotiation \
    sslrootcert sslcert sslkey sslcrl sslcrldir sslcertmode gssencmode requirepeer";
const OTHERS: &str = "search_path keepalives keepalives_idle keepalives_interval keepalives_retries tcp_user_timeout";
/// These concern pools, drivers and texts. So do all that begin with `pool_`.
const IGNORED: &str = "pgbouncer supa connection_limit socket_timeout statement_cache_size \
    prepared_statement_cache_size statement_cache_capacity default_query_exec_mode prepareThreshold \
    prepared_statements uselibpqcompat client_encoding encoding charset timezone serverVersion pool \
    fallback_application_name sslcompression sslsni ssl_max_protocol_version krbsrvname gsslib";
/// The parameters that can demand what the relay cannot do, with their harmless values.
const DEMANDS: [(&str, &str); 7] = [
    ("sslcrl", ""),
    ("sslcrldir", ""),
    ("requirepeer", ""),
    ("require_auth", ""),
    ("gssencmode", "disable prefer"),
    ("sslcertmode", "allow"),
    ("ssl_min_protocol_version", "TLSv1 TLSv1.1 TLSv1.2"),
];
/// From the weakest to the strongest.
const SSL_MODES: &str = "disable allow prefer require verify-ca verify-full";

/// By the names of libpq.
#[derive(Default)]
pub(crate) struct Parameters(BTreeMap<String, String>);

impl Parameters {
    pub(crate) fn read(text: &str) -> Result<Self, String> {
        let mut all = Self::default();
        let pairs = match text.split_once("://") {
            _ if text.contains(char::is_control) => None,
            Some((scheme, rest)) if !scheme.contains('=') => Some(all.read_url(scheme, rest)?),
            Some(_) | None => keywords(text),
        };
        let pairs = pairs.ok_or(FORM)?;
        let has_password = pairs.iter().any(|(name, _)| name == "password");
        let mut repeated = BTreeMap::<_, Vec<_>>::new();
        for (name, value) in pairs {
            if name == "host" || name == "port" {
                repeated.entry(name).or_default().push(value);
            } else if !all.set(&name, value) {
                return Err(match has_password {
                    // The name may be the rest of the password.
                    true => "check its port and options; in a password, write & as %26".into(),
                    false => format!("unknown option `{name}`"),
                });
            }
        }
        all.0.extend(repeated.into_iter().map(|(name, values)| (name, values.join(","))));
        all.0.retain(|_, value| !value.is_empty());
        all.add_defaults()?;
        for (name, harmless) in DEMANDS {
            if all.get(name).is_some_and(|value| !is_among(value, harmless)) {
                return Err(format!(
                    "the relay cannot do what {name} demands; remove it, or its variable"
                ));
            }
        }
        Ok(all)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns the pairs of the query.
    fn read_url(&mut self, scheme: &str, rest: &str) -> Result<Vec<(String, String)>, String> {
        // SQLAlchemy adds its driver to the scheme.
        let scheme = scheme.trim_start_matches("jdbc:").split('+').next();
        if !matches!(scheme, Some("postgres" | "postgresql" | "postgis")) {
            return Err(FORM.into());
        }
        let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (credentials, address) = address.split_once('@').unwrap_or(("", address));
        // Otherwise, a part of the password would become a name, which messages show.
        let is_value = |pair: &str| {
            pair.split_once('=').is_some_and(|it| is_among(it.0, "user password options"))
        };
        if address.contains('@')
            || query.split('&').any(|pair| pair.contains('@') && !is_value(pair))
        {
            return Err("in a user or password, write @ as %40 and ? as %3F".into());
        }
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        let (hosts, database) = address.split_once('/').unwrap_or((address, ""));
        let (hosts, ports): (Vec<_>, Vec<_>) = hosts.split(',').map(host_and_port).unzip();
        let [hosts, ports] = [hosts, ports].map(|all| all.join(","));
        let ports = if ports.bytes().all(|byte| byte == b',') { "" } else { &ports };
        for (name, value) in [
            ("user", user),
            ("password", password),
            ("dbname", database),
            ("host", &hosts),
            ("port", ports),
        ] {
            self.0.insert(name.into(), decoded(value));
        }
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        Ok(pairs.map(|(name, value)| (decoded(name), decoded(value))).collect())
    }

    /// Returns false for an unknown name.
    fn set(&mut self, name: &str, value: String) -> bool {
        let (name, value) = match (name, value.as_str()) {
            ("ssl" | "requiressl", "true" | "1") | ("ssl" | "sslmode", "no-verify") => {
                ("sslmode", "require".into())
            }
            ("ssl", "false" | "0") => ("sslmode", "disable".into()),
            ("sslaccept", "strict") => ("sslmode", "verify-full".into()),
            ("sslaccept", "accept_invalid_certs") | ("requiressl", "0") => return true,
            ("ssl", _) => ("sslmode", value),
            ("schema", _) => ("search_path", format!("\"{}\"", value.replace('"', "\"\""))),
            ("currentSchema", _) => ("search_path", value),
            ("keepalives_count", _) => ("keepalives_retries", value),
            ("target_session_attrs", "primary") => (name, "read-write".into()),
            _ if is_among(name, IGNORED) || name.starts_with("pool_") => return true,
            _ => (name, value),
        };
        // Of two demands for TLS, the stronger one applies.
        let strength =
            |mode: &str| SSL_MODES.split(' ').position(|it| it == mode).unwrap_or(usize::MAX);
        if name != "sslmode" || self.get(name).is_none_or(|old| strength(old) < strength(&value)) {
            self.0.insert(name.into(), value);
        }
        name == "service" || is_among(name, OTHERS) || variables().any(|(known, _)| known == name)
    }

    fn add_defaults(&mut self) -> Result<(), String> {
        let variable = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
        let mut defaults = Vec::new();
        if let Some(service) = self.0.remove("service").or_else(|| variable("PGSERVICE")) {
            let file = read_file(variable("PGSERVICEFILE").as_deref(), ".pg_service.conf");
            let mut lines = file.lines().map(str::trim);
            lines
                .find(|line| *line == format!("[{service}]"))
                .ok_or("its service is not in the service file")?;
            let lines = lines
                .take_while(|line| !line.starts_with('['))
                .filter(|line| !line.starts_with('#'));
            defaults.extend(
                lines
                    .filter_map(|line| line.split_once('='))
                    .map(|(name, value)| (name.into(), value.into())),
            );
        }
        defaults
            .extend(variables().filter_map(|(name, it)| Some((name.to_owned(), variable(&it)?))));
        defaults.extend(variable("PGREQUIRESSL").map(|value| ("requiressl".into(), value)));
        for (name, value) in defaults {
            let mut one = Self::default();
            if !one.set(&name, value) {
                return Err(format!("unknown option `{name}`"));
            }
            one.0.append(&mut self.0);
            *self = one;
        }
        Ok(())
    }

    /// Returns the password, or else that of the first matching line in the password file.
    pub(crate) fn password(&self, host: &str, port: &str, user: &str) -> Option<String> {
        let host = if host.starts_with('/') { "localhost" } else { host };
        let wanted = [host, port, self.get("dbname").unwrap_or(user), user];
        self.get("password").map(Into::into).or_else(|| {
            read_file(self.get("passfile"), ".pgpass").lines().find_map(|line| {
                let mut rest = line.chars();
                let mut fields = wanted.iter().map(|it| (*it, until(&mut rest, |it| it == ':')));
                let matches = fields.all(|(wanted, field)| field == "*" || field == wanted);
                matches.then(|| until(&mut rest, |it| it == ':'))
            })
        })
    }
}

fn variables() -> impl Iterator<Item = (&'static str, String)> {
    let regular =
        WITH_VARIABLES.split(' ').map(|name| (name, format!("PG{}", name.to_uppercase())));
    regular.chain(VARIABLES.map(|(name, variable)| (name, variable.into())))
}

fn is_among(word: &str, words: &str) -> bool {
    words.split_whitespace().any(|it| it == word)
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into()
}

fn host_and_port(address: &str) -> (&str, &str) {
    let split = address.rsplit_once(':').filter(|(_, port)| !port.contains(']'));
    let (host, port) = split.unwrap_or((address, ""));
    (host.trim_matches(['[', ']']), port)
}

/// Returns nothing if the file cannot be read.
fn read_file(path: Option<&str>, in_home: &str) -> String {
    let path = path.map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(in_home)));
    path.and_then(|path| std::fs::read_to_string(path).ok()).unwrap_or_default()
}

/// Reads `name=value name='a value'`.
fn keywords(mut text: &str) -> Option<Vec<(String, String)>> {
    let mut pairs = Vec::new();
    while !text.trim_start().is_empty() {
        let (name, rest) = text.split_once('=')?;
        let name = Some(name.trim())
            .filter(|it| it.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_'))?;
        let quoted = rest.trim_start().strip_prefix('\'');
        let mut rest = quoted.unwrap_or(rest.trim_start()).chars();
        let value = until(&mut rest, |it| if quoted.is_some() { it == '\'' } else { it == ' ' });
        pairs.push((name.into(), value));
        text = rest.as_str();
    }
    Some(pairs)
}

/// Takes the text up to an end, which a backslash escapes.
fn until(rest: &mut std::str::Chars<'_>, is_end: impl Fn(char) -> bool) -> String {
    let mut text = String::new();
    while let Some(next) = rest.next().filter(|it| !is_end(*it)) {
        text.extend(if next == '\\' { rest.next() } else { Some(next) });
    }
    text
}
