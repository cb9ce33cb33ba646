//! Wrong clocks on one node and on all.
