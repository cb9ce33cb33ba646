//! Nodes that are the pods of a `StatefulSet`. The names follow `deploy/chart`: the set `ferry`
//! has the Service `ferry` for clients, and the headless Service and the Secret `ferry-nodes`.

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::files::read;
use super::host::{Host, Name};
use crate::failure::Failure;

/// The URL of the cluster while the command of [`StatefulSet::port_forward`] runs.
pub(super) const FORWARDED_URL: &str = "https://localhost:7101";
const LABEL_LENGTH_MAX: usize = 63;

#[derive(Serialize, Deserialize)]
pub(super) struct StatefulSet {
    namespace: String,
    name: String,
}

impl StatefulSet {
    /// Returns the set to which a pod belongs.
    pub(super) fn of(pod: &Host, namespace: String) -> Result<Self, Failure> {
        match set_and_ordinal(pod.name()) {
            Some((name, _)) => Ok(Self { namespace, name: name.to_owned() }),
            None => Err(Failure::new(format!("{pod} is not the name of a pod, such as ferry-0"))),
        }
    }

    /// Returns the host of a pod, given its name or its host. The host lacks the domain of the
    /// Kubernetes cluster, which the resolver of each pod appends.
    pub(super) fn host(&self, pod: &Host) -> Result<Host, Failure> {
        let Self { namespace, name } = self;
        let host = format!("{}.{name}-nodes.{namespace}.svc", pod_of(pod));
        let is_of_set = set_and_ordinal(pod_of(pod)).is_some_and(|(set, _)| set == name);
        let is_given = |text: &str| text.parse().is_ok_and(|parsed: Host| parsed == *pod);
        match host.parse() {
            Ok(parsed) if is_of_set && (is_given(pod_of(pod)) || is_given(&host)) => Ok(parsed),
            Ok(_) | Err(_) => Err(Failure::new(format!(
                "{pod} must be the name of a pod of the StatefulSet {name}, such as {name}-0, \
                 without a port"
            ))),
        }
    }

    /// Returns the names of the Service for clients, and the name for forwarded ports.
    pub(super) fn names(&self) -> Vec<Name> {
        let (name, service) = (&self.name, format!("{}.{}", self.name, self.namespace));
        let (short, long) = (format!("{service}.svc"), format!("{service}.svc.cluster.local"));
        let names = [name, &service, &short, &long, "localhost"];
        names.iter().filter_map(|name| name.parse().ok()).collect()
    }

    /// Returns the manifest of the Secret, given the host and the folder of each node. All pods of
    /// a set mount the same Secret, so the name of each file begins with that of its pod.
    pub(super) fn secret<'a>(
        &self,
        authority: &Path,
        nodes: impl Iterator<Item = (&'a Host, PathBuf)>,
    ) -> Result<String, Failure> {
        let Self { namespace, name } = self;
        // `kubectl apply` removes the files of former nodes from `data`, but not from `stringData`.
        let mut lines = vec![format!(
            "# Written by `ferry setup`. Contains the private keys of all nodes.\n\
             apiVersion: v1\nkind: Secret\nmetadata:\n  name: {name}-nodes\n  \
             namespace: \"{namespace}\"\ndata:\n"
        )];
        let line = |key: &str, path: &Path| {
            read(path).map(|text| format!("  {key}: {}\n", STANDARD.encode(text)))
        };
        lines.push(line("authority.pem", authority)?);
        for (host, folder) in nodes {
            for file in ["ferry.toml", "certificate.pem", "key.pem"] {
                lines.push(line(&format!("{}.{file}", pod_of(host)), &folder.join(file))?);
            }
        }
        Ok(lines.concat())
    }

    pub(super) fn port_forward(&self) -> String {
        self.kubectl(&format!("port-forward service/{} 7101 &", self.name))
    }

    /// Returns the command that creates or deletes pods, so that the last one is among `hosts`.
    pub(super) fn scale<'a>(&self, hosts: impl Iterator<Item = &'a Host>) -> String {
        let replicas = replicas(hosts);
        self.kubectl(&format!("scale statefulset/{} --replicas {replicas}", self.name))
    }

    pub(super) fn restart(&self) -> String {
        self.kubectl(&format!("rollout restart statefulset/{}", self.name))
    }

    /// Returns the command that deletes a pod with its data. The set creates both again.
    pub(super) fn wipe(&self, host: &Host) -> String {
        let pod = pod_of(host);
        self.kubectl(&format!("delete --wait=false --ignore-not-found pvc/data-{pod} pod/{pod}"))
    }

    fn kubectl(&self, arguments: &str) -> String {
        format!("kubectl -n {} {arguments}", self.namespace)
    }
}

/// Returns the number of replicas that a set needs to have pods for these hosts.
pub(super) fn replicas<'a>(hosts: impl Iterator<Item = &'a Host>) -> u32 {
    let ordinals = hosts.filter_map(|host| set_and_ordinal(pod_of(host)));
    ordinals.map(|(_, ordinal)| u32::from(ordinal) + 1).max().unwrap_or(0)
}

pub(super) fn parse_namespace(text: &str) -> Result<String, String> {
    match is_label(text) {
        true => Ok(text.to_owned()),
        false => Err("must be at most 63 lowercase letters, digits and dashes".into()),
    }
}

fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=LABEL_LENGTH_MAX).contains(&text.len())
        && text.bytes().all(is_allowed)
        && text.trim_matches('-') == text
}

fn pod_of(host: &Host) -> &str {
    host.name().split('.').next().unwrap_or_default()
}

fn set_and_ordinal(pod: &str) -> Option<(&str, u16)> {
    let (set, digits) = pod.rsplit_once('-')?;
    let ordinal = digits.parse().ok().filter(|ordinal: &u16| ordinal.to_string() == digits)?;
    is_label(&format!("{set}-nodes")).then_some((set, ordinal))
}
