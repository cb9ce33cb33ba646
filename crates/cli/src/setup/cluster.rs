use std::fs;
use std::path::{Path, PathBuf};

use super::authority::KeyedCertificate;
use super::files::{Access, create, hide_from_git, quoted, read, replace};
use super::host::{Host, Name};
use super::kubernetes::{FORWARDED_URL, StatefulSet};
use super::node_config::{self, Start};
use super::plan::{Node, Plan};
use crate::failure::Failure;
use crate::secret;

/// The files of a cluster, in one folder.
pub(super) struct Cluster {
    /// An absolute path.
    folder: PathBuf,
    plan: Plan,
}

/// The folder without `--to`.
pub(super) const DEFAULT_FOLDER: &str = "ferry-setup";

impl Cluster {
    /// Writes all files of a new cluster.
    pub(super) fn create(folder: &Path, mut plan: Plan) -> Result<Self, Failure> {
        let folder = std::path::absolute(folder)
            .map_err(|error| Failure::new(format!("cannot use {}: {error}", folder.display())))?;
        if folder.join("cluster.toml").exists() {
            let message = "already contains a cluster; choose another folder with --to";
            return Err(Failure::new(format!("{} {message}", folder.display())));
        }
        let secret = secret::generate()?;
        plan.operator_keys = vec![secret::digest(&secret)];
        hide_from_git(&folder)?;
        let cluster = Self { folder, plan };
        create(&cluster.operator_key(), Access::Private, &format!("{secret}\n"))?;
        cluster.create_authority(1)?;
        for node in &cluster.plan.nodes {
            cluster.create_node(node, Start::Found)?;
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
        let plan = Plan::read(&path)?;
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

    pub(super) fn kubernetes(&self) -> Option<&StatefulSet> {
        self.plan.kubernetes.as_ref()
    }

    /// Returns the path of the Secret's manifest, which exists if the nodes are pods.
    pub(super) fn secret(&self) -> PathBuf {
        self.folder.join("kubernetes-secret.yaml")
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
        let host = self.plan.host(host)?;
        if let Some(Node { id, .. }) = self.plan.node_at(&host) {
            let command = self.command(&format!("remove {id}"));
            let message = format!(
                "node {id} already uses {host}; if it was removed from the cluster, first run \
                 `{command}`"
            );
            return Err(Failure::new(message));
        }
        let node = self.plan.add_node(host)?;
        self.create_node(&node, Start::Join)?;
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

    /// Replaces the certificates of all nodes. They are also valid for `names` from now on.
    pub(super) fn renew_certificates(&mut self, names: Vec<Name>) -> Result<(), Failure> {
        if !names.is_empty() {
            self.plan.add_names(names)?;
            self.change_configs(|config| node_config::with_names(config, &self.plan.names))?;
        }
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

    fn create_node(&self, node: &Node, start: Start) -> Result<(), Failure> {
        let folder = self.node_folder(node);
        let signed = self.sign(&node.host)?;
        let text = node_config::text(&self.plan, node, &folder, start);
        create(&folder.join("ferry.toml"), Access::Public, &text)?;
        create(&folder.join("key.pem"), Access::Private, &signed.key)?;
        create(&folder.join("certificate.pem"), Access::Public, &signed.certificate)
    }

    fn sign(&self, host: &Host) -> Result<KeyedCertificate, Failure> {
        let folder = self.authority_folder(self.plan.signed_by);
        let certificate = read(&folder.join("certificate.pem"))?;
        let authority = KeyedCertificate { certificate, key: read(&folder.join("key.pem"))? };
        authority.sign(host, &self.plan.names).map_err(|error| {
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
        let urls: Vec<_> = match self.plan.kubernetes {
            Some(_) => vec![FORWARDED_URL.to_owned()],
            None => self.plan.nodes.iter().map(|node| node.host.url()).collect(),
        };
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
        self.change_configs(|config| config.replace(old, &self.operator_keys()))
    }

    fn change_configs(&self, change: impl Fn(&str) -> String) -> Result<(), Failure> {
        for node in &self.plan.nodes {
            let path = self.node_folder(node).join("ferry.toml");
            if fs::exists(&path).unwrap_or(true) {
                replace(&path, Access::Public, &change(&read(&path)?))?;
            }
        }
        Ok(())
    }

    /// Ends a change: writes the plan, and the Secret with the current files of the nodes.
    fn save(&self) -> Result<(), Failure> {
        self.plan.write(&self.folder.join("cluster.toml"))?;
        let Some(stateful_set) = self.kubernetes() else { return Ok(()) };
        let nodes = self.nodes().iter().map(|node| (&node.host, self.node_folder(node)));
        let secret = stateful_set.secret(&self.folder.join("client/authority.pem"), nodes)?;
        replace(&self.secret(), Access::Private, &secret)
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
