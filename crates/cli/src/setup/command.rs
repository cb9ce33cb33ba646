use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use ferry_types::ClusterId;

use super::cluster::{Cluster, DEFAULT_FOLDER};
use super::files::quoted;
use super::host::{Host, Name};
use super::instructions::{print_copies, print_join, print_removal, print_restart, print_start};
use super::kubernetes::{StatefulSet, parse_namespace, replicas};
use super::plan::Plan;
use crate::failure::Failure;

/// Create the configuration, certificates and keys of a cluster
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Examples:
  ferry setup --cluster production 10.0.0.1 10.0.0.2 10.0.0.3
  ferry setup --cluster production --kubernetes ferry-0 ferry-1 ferry-2
  ferry setup add 10.0.0.4         write the files of a further node
  ferry setup remove 1             forget a node after `ferry cluster remove 1`
  ferry setup renew                replace the certificates, which are valid for a year

To replace the authority, run these commands and copy the files that they name after each:
  ferry setup renew --new-authority    add a new authority to the old one
  ferry setup renew                    sign certificates with the new authority
  ferry setup renew --finish           remove the old authority

Keep the folder secret. Nodes only need their own subfolder."
)]
pub(crate) struct Setup {
    #[command(subcommand)]
    action: Option<Action>,
    /// Name of the cluster
    #[arg(long, value_name = "NAME", required = true)]
    cluster: Option<ClusterId>,
    /// Host name or IP address of each node, as other nodes and clients use it, optionally with the
    /// HTTP port
    #[arg(value_name = "HOST", required = true)]
    hosts: Vec<Host>,
    /// Further host name or IP address at which clients reach any node, such as that of a load
    /// balancer; can be repeated
    #[arg(long = "name", value_name = "HOST")]
    names: Vec<Name>,
    /// Take the hosts as the pods of a stateful set in Kubernetes, and write a Secret for them
    #[arg(long)]
    kubernetes: bool,
    /// Namespace of the pods
    #[arg(long, value_name = "NAME", default_value = "ferry", requires = "kubernetes")]
    #[arg(value_parser = parse_namespace)]
    namespace: String,
    #[command(flatten)]
    folder: Folder,
}

#[derive(Debug, Args)]
struct Folder {
    /// Folder for the files
    #[arg(long, value_name = "DIR", default_value = DEFAULT_FOLDER)]
    to: PathBuf,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Write the files of a node that joins the running cluster
    Add {
        /// Host name or IP address, optionally with the HTTP port; in Kubernetes, the name of a pod
        host: Host,
        #[command(flatten)]
        folder: Folder,
    },
    /// Forget a node that was removed from the cluster
    Remove {
        /// Id of the node
        id: u32,
        #[command(flatten)]
        folder: Folder,
    },
    /// Replace the certificates of all nodes, the authority or the operator's key
    Renew {
        #[command(flatten)]
        renewal: Renewal,
        #[command(flatten)]
        folder: Folder,
    },
}

#[derive(Debug, Args)]
#[group(multiple = false)]
struct Renewal {
    /// Create an authority, and trust it in addition to the old one
    #[arg(long)]
    new_authority: bool,
    /// Create a secret for the operator, which is valid in addition to the old one
    #[arg(long)]
    new_operator_key: bool,
    /// Remove the old authority and the old secret of the operator
    #[arg(long)]
    finish: bool,
    /// Add a host name or IP address at which clients reach any node; can be repeated
    #[arg(long = "name", value_name = "HOST")]
    names: Vec<Name>,
}

impl Setup {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self.action {
            None => {
                let cluster = self.cluster.ok_or_else(|| Failure::new("--cluster is required"))?;
                let pod = self.hosts.first().filter(|_| self.kubernetes);
                let stateful_set = pod.map(|pod| StatefulSet::of(pod, self.namespace));
                let mut plan = Plan::new(cluster, stateful_set.transpose()?);
                plan.add_names(self.names)?;
                create(&self.folder.to, plan, self.hosts)
            }
            Some(Action::Add { host, folder }) => add(&folder.to, host),
            Some(Action::Remove { id, folder }) => remove(&folder.to, id),
            Some(Action::Renew { renewal, folder }) => renewal.run(&folder.to),
        }
    }
}

fn create(folder: &Path, mut plan: Plan, hosts: Vec<Host>) -> Result<(), Failure> {
    for host in hosts {
        let host = plan.host(host)?;
        if plan.node_at(&host).is_some() {
            let message = "is given twice; run each node on its own machine";
            return Err(Failure::new(format!("the host {host} {message}")));
        }
        plan.add_node(host)?;
    }
    let pods = plan.nodes.iter().map(|node| &node.host);
    if plan.kubernetes.is_some() && replicas(pods) != plan.last_id {
        return Err(Failure::new("the pods must be numbered from 0, without gaps"));
    }
    let cluster = Cluster::create(folder, plan)?;
    let nodes = match cluster.nodes().len() {
        1 => "1 node".to_owned(),
        count => format!("{count} nodes"),
    };
    eprintln!("wrote the files for {nodes} to {}", folder.display());
    print_start(&cluster);
    eprintln!("  . {}", quoted(&cluster.environment()));
    eprintln!("  ferry enqueue mail hello");
    eprintln!("\nKeep {} secret, and make a backup.", folder.display());
    eprintln!("To restore data instead, do not start the nodes yet; see `ferry restore --help`.");
    Ok(())
}

fn add(folder: &Path, host: Host) -> Result<(), Failure> {
    let mut cluster = Cluster::open(folder)?;
    let node = cluster.add(host)?;
    eprintln!("wrote the files for node {}", node.id);
    print_join(&cluster, &node);
    eprintln!("  . {}", quoted(&cluster.environment()));
    eprintln!("  ferry cluster add {} {} {}", node.id, node.host.url(), node.host.peer());
    Ok(())
}

fn remove(folder: &Path, id: u32) -> Result<(), Failure> {
    let mut cluster = Cluster::open(folder)?;
    let node = cluster.remove(id)?;
    eprintln!("removed node {id} from the files; the cluster itself has not changed");
    print_removal(&cluster, &node);
    eprintln!("\nWhen the node has stopped, delete {}", quoted(&cluster.node_folder(&node)));
    Ok(())
}

impl Renewal {
    fn run(&self, folder: &Path) -> Result<(), Failure> {
        let mut cluster = Cluster::open(folder)?;
        if self.new_authority {
            cluster.add_authority()?;
            eprintln!("created a new authority; the nodes keep their certificates for now");
            print_copies(&cluster, &["authority.pem"]);
            eprintln!("Copy client/authority.pem to all clients.");
            eprintln!("\nWhen all nodes and clients have it, run:\n  {}", cluster.command("renew"));
        } else if self.new_operator_key {
            cluster.add_operator_key()?;
            eprintln!("wrote a new client/operator.key; it works when the nodes have the files");
            print_copies(&cluster, &["ferry.toml"]);
            print_digests(&cluster);
            let finish = cluster.command("renew --finish");
            eprintln!("\nWhen no one uses the old key, run:\n  {finish}");
        } else if self.finish {
            finish(&mut cluster)?;
        } else {
            cluster.renew_certificates(self.names.clone())?;
            eprintln!("wrote new certificates for all nodes, valid for a year");
            if self.names.is_empty() {
                print_copies(&cluster, &["certificate.pem", "key.pem"]);
            } else {
                print_copies(&cluster, &["certificate.pem", "key.pem", "ferry.toml"]);
                print_restart(&cluster);
            }
            if cluster.has_old_authority() {
                let finish = cluster.command("renew --finish");
                eprintln!("\nWhen all nodes use them, remove the old authority:\n  {finish}");
            }
        }
        Ok(())
    }
}

/// Removes the authority and the operator key that were replaced.
fn finish(cluster: &mut Cluster) -> Result<(), Failure> {
    let (authority, key) = (cluster.has_old_authority(), cluster.has_old_operator_key());
    let (removed, files) = match (authority, key) {
        (true, true) => ("authority and operator key", &["authority.pem", "ferry.toml"][..]),
        (true, false) => ("authority", &["authority.pem"][..]),
        (false, true) => ("operator key", &["ferry.toml"][..]),
        (false, false) => {
            let message = "nothing to finish: no authority or operator key is being replaced";
            return Err(Failure::new(message));
        }
    };
    cluster.remove_replaced()?;
    eprintln!("removed the old {removed} from the files");
    print_copies(cluster, files);
    if key {
        print_digests(cluster);
    }
    if authority {
        eprintln!("Copy client/authority.pem to all clients.");
    }
    Ok(())
}

fn print_digests(cluster: &Cluster) {
    if cluster.kubernetes().is_some() {
        return;
    }
    eprintln!("If you have changed ferry.toml on a node, only set this value there:");
    eprintln!("  operator_key_sha256 = \"{}\"", cluster.operator_keys());
}
