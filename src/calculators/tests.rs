//! Checks the calculators' figures against two independent sources: the simulated cluster, and the papers.

mod cluster;
mod published;
