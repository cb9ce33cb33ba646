//! Nodes that return with an older copy of their disk.
