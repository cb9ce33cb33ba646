//! A program with the additions of release 0.3.0.
