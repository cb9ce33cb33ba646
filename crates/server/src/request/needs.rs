use ferry_api::routes::{Access, Route};

/// The permission that a request needs. Released programs match on `Access`, so it cannot get more cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    Access(Access),
    Backup,
}

impl From<Access> for Needs {
    fn from(access: Access) -> Self {
        Self::Access(access)
    }
}

impl From<Route> for Needs {
    fn from(route: Route) -> Self {
        if route.is_for_backups() { Self::Backup } else { route.access.into() }
    }
}
