use std::fs;
use std::path::{Path, PathBuf};

use ferry_types::ClusterId;
use serde::{Deserialize, Serialize};

use super::authority::KeyedCertificate;
use super::files::{Access, create, hide_from_git, read, replace};
use super::host::Host;
use crate::failure::Failure;
use crate::secret;

/// The files of a cluster, in one folder.
pub(super) struct Cluster {
    /// An absolute path.
    folder: PathBuf,
    plan: Plan,
}

/// Content of `cluster.toml`. The next `ferry setup` command reads it.
#[derive(Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) cluster: ClusterId,
    /// Digests of the operator's secrets, newest first.
    pub(super) operator_keys: Vec<String>,
    /// Numbers of the authorities that nodes and clients trust, oldest first.
    pub(super) authorities: Vec<u32>,
    /// The authority that has signed the certificates of the nodes.
    pub(super) signed_by: u32,
    /// The highest id so far. The ids of removed nodes cannot be used again.
    pub(super) last_id: u32,
    pub(super) nodes: Vec<Node>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Node {
    pub(super) id: u32,
    pub(super) host: Host,
}

/// The configuration file of a node.
#[derive(Serialize)]
struct NodeConfig<'a> {
    cluster: &'a ClusterId,
    node: u32,
    data_dir: PathBuf,
    http_listen: String,
    peer_listen: String,
    tls_certificate: &'a str,
    tls_key: &'a str,
    tls_authority: &'a str,
    operator_key_sha256: String,
}

enum Start {
    Found { members: Vec<Member> },
    Join { http_advertise: String, peer_advertise: String },
}

impl Start {
    /// Returns the settings in TOML. The members are an inline list, because a setting that is
    /// appended after a `[[members]]` table would belong to that table.
    fn to_toml(&self) -> String {
        let quoted = |text: &str| toml::Value::from(text).to_string();
        match self {
            Self::Found { members } => {
                let line = |Member { id, http, peer }: &Member| {
                    format!(
                        "  {{ id = {id}, http = {}, peer = {} }},\n",
                        quoted(http),
                        quoted(peer)
                    )
                };
                format!("members = [\n{}]\n", members.iter().map(line).collect::<String>())
            }
            Self::Join { http_advertise, peer_advertise } => {
                let (http, peer) = (quoted(http_advertise), quoted(peer_advertise));
                format!("http_advertise = {http}\npeer_advertise = {peer}\njoin = true\n")
            }
        }
    }
}

struct Member {
    id: u32,
    http: String,
    peer: String,
}

const CONFIG_HEAD: &str = "\
# Written by `ferry setup`. docs/reference/configuration.md describes all settings.
# Relative paths start in the folder of this file.

";
/// The folder without `--to`.
pub(super) const DEFAULT_FOLDER: &str = "ferry-setup";
const PLAN_HEAD: &str = "# Read and written by `ferry setup`. Do not copy this file to a node.\n\n";
const IS_TOML: &str = "every configuration can be written as TOML";

impl Cluster {
    /// Writes all files of a new cluster.
    pub(super) fn create(
        folder: &Path,
        cluster: ClusterId,
        hosts: Vec<Host>,
    ) -> Result<Self, Failure> {
        let folder = std::path::absolute(folder)
            .map_err(|error| Failure::new(format!("cannot use {}: {error}", folder.display())))?;
        if folder.join("cluster.toml").exists() {
            let message = "already contains a cluster; choose another folder with --to";
            return Err(Failure::new(format!("{} {message}", folder.display())));
        }
        let nodes: Vec<_> = (1..).zip(hosts).map(|(id, host)| Node { id, host }).collect();
        let last_id = nodes.last().map_or(0, |node| node.id);
        let secret = secret::generate()?;
        let operator_keys = vec![secret::digest(&secret)];
        let plan =
            Plan { cluster, operator_keys, authorities: vec![1], signed_by: 1, last_id, nodes };
        hide_from_git(&folder)?;
        let cluster = Self { folder, plan };
        create(&cluster.operator_key(), Access::Private, &format!("{secret}\n"))?;
        cluster.create_authority(1)?;
        for node in &cluster.plan.nodes {
            let members = cluster.plan.nodes.iter().map(Node::member).collect();
            cluster.create_node(node, &Start::Found { members })?;
        }
        cluster.write_authorities()?;
        cluster.write_environment()?;
        cluster.save()?;
        Ok(cluster)
    }

    /// Opens the folder for a change. Makes git ignore its keys, like [`create`](Self::create).
    pub(super) fn open(folder: &Path) -> Result<Self, Failure> {
        let path = folder.join("cluster.toml");
        if !path.exists() {
            let message = "contains no cluster; name the folder that `ferry setup` wrote with --to";
            return Err(Failure::new(format!("{} {message}", folder.display())));
        }
        let plan = toml::from_str(&read(&path)?);
        let plan =
            plan.map_err(|error| Failure::new(format!("{} is damaged: {error}", path.display())))?;
        let folder = std::path::absolute(folder)
            .map_err(|error| Failure::new(format!("cannot use {}: {error}", folder.display())))?;
        hide_from_git(&folder)?;
        Ok(Self { folder, plan })
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(super) fn nodes(&self) -> &[Node] {
        &self.plan.nodes
    }

    /// Returns a `ferry setup` command that uses this folder.
    pub(super) fn command(&self, arguments: &str) -> String {
        match std::path::absolute(DEFAULT_FOLDER) {
            Ok(default) if default == self.folder => format!("ferry setup {arguments}"),
            Ok(_) | Err(_) => format!("ferry setup {arguments} --to {}", quoted(&self.folder)),
        }
    }

    /// Returns true while nodes and clients trust an authority that is being replaced.
    pub(super) fn has_old_authority(&self) -> bool {
        self.plan.authorities.len() > 1
    }

    /// Returns true while nodes accept a secret of the operator that is being replaced.
    pub(super) fn has_old_operator_key(&self) -> bool {
        self.plan.operator_keys.len() > 1
    }

    pub(super) fn operator_keys(&self) -> String {
        self.plan.operator_keys.join(",")
    }

    pub(super) fn node_folder(&self, node: &Node) -> PathBuf {
        self.folder.join(format!("node-{}", node.id))
    }

    pub(super) fn environment(&self) -> PathBuf {
        self.folder.join("client/ferry.env")
    }

    /// Writes the files of a node that joins the running cluster.
    pub(super) fn add(&mut self, host: Host) -> Result<Node, Failure> {
        if let Some(Node { id, .. }) = self.nodes().iter().find(|node| node.host.overlaps(&host)) {
            let command = self.command(&format!("remove {id}"));
            let message = format!(
                "node {id} already uses {host}; if it was removed from the cluster, first run \
                 `{command}`"
            );
            return Err(Failure::new(message));
        }
        let node = Node { id: self.plan.last_id + 1, host };
        let (http_advertise, peer_advertise) = (node.host.url(), node.host.peer());
        self.create_node(&node, &Start::Join { http_advertise, peer_advertise })?;
        self.plan.last_id = node.id;
        self.plan.nodes.push(node.clone());
        self.write_authorities()?;
        self.write_environment()?;
        self.save()?;
        Ok(node)
    }

    /// Forgets a node that was removed from the cluster, and returns it. Its files remain, because
    /// they can include its data.
    pub(super) fn remove(&mut self, id: u32) -> Result<Node, Failure> {
        let Some(index) = self.plan.nodes.iter().position(|node| node.id == id) else {
            let ids: Vec<_> = self.plan.nodes.iter().map(|node| node.id.to_string()).collect();
            let message = format!("there is no node {id}; choose one of {}", ids.join(", "));
            return Err(Failure::new(message));
        };
        if self.plan.nodes.len() == 1 {
            return Err(Failure::new(format!("node {id} is the last node; add another one first")));
        }
        let node = self.plan.nodes.remove(index);
        self.write_environment()?;
        self.save()?;
        Ok(node)
    }

    /// Replaces the certificates of all nodes.
    pub(super) fn renew_certificates(&mut self) -> Result<(), Failure> {
        self.plan.signed_by = self.newest_authority();
        for node in &self.plan.nodes {
            let signed = self.sign(&node.host)?;
            let folder = self.node_folder(node);
            replace(&folder.join("key.pem"), Access::Private, &signed.key)?;
            replace(&folder.join("certificate.pem"), Access::Public, &signed.certificate)?;
        }
        self.write_authorities()?;
        self.save()
    }

    /// Creates an authority, which nodes and clients trust in addition to the current one.
    pub(super) fn add_authority(&mut self) -> Result<(), Failure> {
        if self.has_old_authority() {
            let (renew, finish) = (self.command("renew"), self.command("renew --finish"));
            let message = "the authority is already being replaced; finish with";
            return Err(Failure::new(format!("{message} `{renew}` and `{finish}`")));
        }
        let number = self.newest_authority() + 1;
        self.create_authority(number)?;
        self.plan.authorities.push(number);
        self.write_authorities()?;
        self.save()
    }

    /// Creates a secret for the operator, which is valid in addition to the current one.
    pub(super) fn add_operator_key(&mut self) -> Result<(), Failure> {
        if self.has_old_operator_key() {
            let finish = self.command("renew --finish");
            let message = "the operator key is already being replaced; finish with";
            return Err(Failure::new(format!("{message} `{finish}`")));
        }
        let secret = secret::generate()?;
        let old = self.operator_keys();
        self.plan.operator_keys.insert(0, secret::digest(&secret));
        self.replace_operator_keys(&old)?;
        replace(&self.operator_key(), Access::Private, &format!("{secret}\n"))?;
        self.save()
    }

    /// Removes the authority and the secret that were replaced.
    pub(super) fn remove_replaced(&mut self) -> Result<(), Failure> {
        let newest = self.newest_authority();
        if self.plan.signed_by != newest {
            let renew = self.command("renew");
            let message = "the nodes still have certificates of the old authority; first run";
            return Err(Failure::new(format!("{message} `{renew}`")));
        }
        self.plan.authorities = vec![newest];
        let old = self.operator_keys();
        self.plan.operator_keys.truncate(1);
        self.replace_operator_keys(&old)?;
        self.write_authorities()?;
        self.save()
    }

    fn create_node(&self, node: &Node, start: &Start) -> Result<(), Failure> {
        let folder = self.node_folder(node);
        let (http_listen, peer_listen) = node.host.listen();
        // The files of a node on this machine need not be copied, so its data is next to them.
        let data_dir = if node.host.is_loopback() { folder.join("data") } else { DATA_DIR.into() };
        let config = NodeConfig {
            cluster: &self.plan.cluster,
            node: node.id,
            data_dir,
            http_listen,
            peer_listen,
            tls_certificate: "certificate.pem",
            tls_key: "key.pem",
            tls_authority: "authority.pem",
            operator_key_sha256: self.operator_keys(),
        };
        let signed = self.sign(&node.host)?;
        let settings = toml::to_string(&config).expect(IS_TOML);
        let text = format!("{CONFIG_HEAD}{settings}{}", start.to_toml());
        create(&folder.join("ferry.toml"), Access::Public, &text)?;
        create(&folder.join("key.pem"), Access::Private, &signed.key)?;
        create(&folder.join("certificate.pem"), Access::Public, &signed.certificate)
    }

    fn sign(&self, host: &Host) -> Result<KeyedCertificate, Failure> {
        let folder = self.authority_folder(self.plan.signed_by);
        let certificate = read(&folder.join("certificate.pem"))?;
        let authority = KeyedCertificate { certificate, key: read(&folder.join("key.pem"))? };
        authority.sign(host).map_err(|error| {
            Failure::new(format!("cannot sign the certificate of {host}: {error}"))
        })
    }

    fn create_authority(&self, number: u32) -> Result<(), Failure> {
        let cluster = self.plan.cluster.to_string();
        let authority = KeyedCertificate::new_authority(&cluster, &number.to_string())
            .map_err(|error| Failure::new(format!("cannot create an authority: {error}")))?;
        let folder = self.authority_folder(number);
        create(&folder.join("key.pem"), Access::Private, &authority.key)?;
        create(&folder.join("certificate.pem"), Access::Public, &authority.certificate)
    }

    /// Writes the trusted authorities for all nodes and clients.
    fn write_authorities(&self) -> Result<(), Failure> {
        let mut text = String::new();
        for &number in &self.plan.authorities {
            text += &read(&self.authority_folder(number).join("certificate.pem"))?;
        }
        let folders = self.plan.nodes.iter().map(|node| self.node_folder(node));
        for folder in folders.chain([self.folder.join("client")]) {
            replace(&folder.join("authority.pem"), Access::Public, &text)?;
        }
        Ok(())
    }

    /// Writes a file that sets the environment variables of clients.
    fn write_environment(&self) -> Result<(), Failure> {
        let urls: Vec<_> = self.plan.nodes.iter().map(|node| node.host.url()).collect();
        let authority = self.folder.join("client/authority.pem");
        let text = format!(
            "export FERRY_SERVER={}\nexport FERRY_AUTHORITY={}\nexport FERRY_API_KEY_FILE={}\n",
            urls.join(","),
            quoted(&authority),
            quoted(&self.operator_key())
        );
        replace(&self.environment(), Access::Public, &text)
    }

    /// Changes the digests in the configuration files, and keeps all other settings.
    fn replace_operator_keys(&self, old: &str) -> Result<(), Failure> {
        for node in &self.plan.nodes {
            let path = self.node_folder(node).join("ferry.toml");
            if fs::exists(&path).unwrap_or(true) {
                let text = read(&path)?.replace(old, &self.operator_keys());
                replace(&path, Access::Public, &text)?;
            }
        }
        Ok(())
    }

    fn save(&self) -> Result<(), Failure> {
        let text = format!("{PLAN_HEAD}{}", toml::to_string(&self.plan).expect(IS_TOML));
        replace(&self.folder.join("cluster.toml"), Access::Public, &text)
    }

    fn newest_authority(&self) -> u32 {
        self.plan.authorities.iter().copied().max().unwrap_or(1)
    }

    fn authority_folder(&self, number: u32) -> PathBuf {
        self.folder.join(format!("authority-{number}"))
    }

    fn operator_key(&self) -> PathBuf {
        self.folder.join("client/operator.key")
    }
}

/// The data directory of `deploy/ferry.service`.
const DATA_DIR: &str = "/var/lib/ferry";

impl Node {
    fn member(&self) -> Member {
        Member { id: self.id, http: self.host.url(), peer: self.host.peer() }
    }
}

/// Quotes a path for a shell, unless it needs no quotes.
pub(super) fn quoted(path: &Path) -> String {
    let path = path.display().to_string();
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte);
    if path.bytes().all(is_plain) { path } else { format!("'{}'", path.replace('\'', r"'\''")) }
}
