use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use ferry_bench::RequestError;

use crate::nodes::Nodes;

/// Shared secret of the nodes. It protects nothing: the cluster only listens on loopback.
const COOKIE: &str = "ferry-bench-peers";

/// Paths and ports of a cluster.
pub(super) struct Configuration {
    /// Directory of the RabbitMQ executables.
    pub(super) programs: PathBuf,
    /// Directory for all data.
    pub(super) folder: PathBuf,
    /// First port for clients. The ports between nodes and the port of the name server follow.
    pub(super) first_port: u16,
    pub(super) nodes: u16,
}

impl Configuration {
    /// Returns the addresses for clients.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        (0..self.nodes)
            .map(|node| SocketAddr::from(([127, 0, 0, 1], self.first_port + node)))
            .collect()
    }

    /// Returns the address of `epmd`, the name server of Erlang.
    pub(super) fn name_server_address(&self) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.first_port + 2 * self.nodes))
    }

    /// Writes the configuration files and prepares the nodes.
    pub(super) fn nodes(&self) -> Result<Nodes, RequestError> {
        self.write("cookie", COOKIE)?;
        self.write("plugins", "[].\n")?;
        // Resolves `localhost` without DNS.
        self.write("inetrc", "{host, {127,0,0,1}, [\"localhost\"]}.\n{lookup, [file, native]}.\n")?;
        let commands: Result<Vec<_>, _> = (0..self.nodes).map(|node| self.node(node)).collect();
        Ok(Nodes::new(commands?))
    }

    /// Prepares the name server. Its port differs from the default, which other clusters may use.
    pub(super) fn name_server(&self) -> Result<Nodes, RequestError> {
        let mut command = Nodes::command("epmd".as_ref(), &self.folder.join("epmd.log"))?;
        let port = self.name_server_address().port().to_string();
        command.args(["-address", "127.0.0.1", "-port", &port]);
        Ok(Nodes::new([command]))
    }

    /// Returns a `rabbitmqctl` command for the first node.
    pub(super) fn tool(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.programs.join("rabbitmqctl"));
        command.arg("--node").arg(name(0)).args(arguments);
        self.set_environment(&mut command);
        command
    }

    fn node(&self, node: u16) -> Result<Command, RequestError> {
        let name = name(node);
        let mut text = format!(
            "listeners.tcp.1 = 127.0.0.1:{}\n\
             cluster_formation.peer_discovery_backend = classic_config\n\
             log.console = false\n",
            self.first_port + node,
        );
        // Omits the nodes that start later, because RabbitMQ 4 would wait for them.
        for other in 0..=node {
            let member = self::name(other);
            text += &format!("cluster_formation.classic_config.nodes.{} = {member}\n", other + 1);
        }
        let configuration = self.write(&format!("{name}.conf"), &text)?;
        let log = self.folder.join(format!("{name}.log"));
        let mut command = Nodes::command(&self.programs.join("rabbitmq-server"), &log)?;
        self.set_environment(&mut command);
        let data = self.folder.join(&name);
        command
            .env("RABBITMQ_NODENAME", &name)
            .env("RABBITMQ_DIST_PORT", (self.first_port + self.nodes + node).to_string())
            .env("RABBITMQ_CONFIG_FILE", configuration)
            .env("RABBITMQ_MNESIA_BASE", &data)
            .env("RABBITMQ_LOG_BASE", &data)
            // Makes the script `exec` the server, so that the process id is the server's.
            .env("RUNNING_UNDER_SYSTEMD", "true")
            .env_remove("NOTIFY_SOCKET");
        Ok(command)
    }

    fn set_environment(&self, command: &mut Command) {
        command
            .env("HOME", &self.folder)
            .env("RABBITMQ_ERLANG_COOKIE", COOKIE)
            .env("RABBITMQ_CONF_ENV_FILE", "/dev/null")
            .env("RABBITMQ_ENABLED_PLUGINS_FILE", self.folder.join("plugins"))
            // Also applies to the temporary Erlang nodes that the servers and tools start.
            .env("ERL_AFLAGS", "-kernel inet_dist_use_interface {127,0,0,1}")
            .env("ERL_INETRC", self.folder.join("inetrc"))
            .env("ERL_EPMD_PORT", self.name_server_address().port().to_string())
            .env("ERL_EPMD_ADDRESS", "127.0.0.1")
            .env("LC_ALL", "C.UTF-8");
    }

    fn write(&self, name: &str, text: &str) -> Result<PathBuf, RequestError> {
        let path = self.folder.join(name);
        fs::write(&path, text).map_err(|error| cannot_write(&path, &error))?;
        Ok(path)
    }
}

fn cannot_write(path: &Path, error: &std::io::Error) -> RequestError {
    RequestError::new(format!("cannot write {}: {error}", path.display()))
}

fn name(node: u16) -> String {
    format!("rabbit{}@localhost", node + 1)
}
