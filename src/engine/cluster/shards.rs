//! In Valkey and Redis a *shard* is a primary node and its replicas, here called *followers*. This
//! module adds and removes the followers along with their primary, so that all shards stay the same
//! size. In the other stores a node has no followers.

use kvsim_sim::api::Error;

use super::{EngineCluster, unfinished};
use crate::engine::adapter::Site;

impl EngineCluster {
    /// Returns the names of the followers that a new node gets: `NAME-r1` and so on.
    pub(super) fn follower_names(&mut self, primary: &str) -> Result<Vec<String>, Error> {
        let shard_size = if self.engine.has_shards() { self.local()?.replicas } else { 1 };
        Ok((1..shard_size).map(|number| format!("{primary}-r{number}")).collect())
    }

    /// Starts the followers of a `primary` that has just been started.
    pub(super) fn add_followers(&mut self, primary: &Site, names: &[String]) -> Result<(), Error> {
        for name in names {
            let local = self.local()?;
            let members = local.sites();
            let site = local.new_site(name)?;
            self.start_joining(&site, &members)?;
            if let Err(failure) = self.engine.replicate(&site, primary, &members, &self.retry) {
                // If the follower's process has exited, report that instead, as the likely cause.
                self.local()?.check_running(&site)?;
                return Err(failure);
            }
        }
        Ok(())
    }

    /// Takes the followers of a leaving `node` out of `others`, the remaining nodes, and returns
    /// them.
    pub(super) fn take_followers(
        &self,
        node: &Site,
        others: &mut Vec<Site>,
    ) -> Result<Vec<Site>, Error> {
        let followers = self.engine.replicas_of(node, others)?;
        // If only followers remain, this is the last shard, which cannot leave. Take none, and let
        // the engine refuse the removal with its own error.
        if followers.len() == others.len() {
            return Ok(Vec::new());
        }
        others.retain(|other| followers.iter().all(|follower| follower.name != other.name));
        Ok(followers)
    }

    /// Removes the followers of a primary that has left. `others` are the nodes that stay.
    pub(super) fn remove_followers(
        &mut self,
        followers: &[Site],
        others: &[Site],
    ) -> Result<(), Error> {
        let is_down = false;
        for site in followers {
            if let Err(failure) = self.engine.remove(site, is_down, others, &self.retry) {
                let hint = format!("to remove its replica, run `removenode {}`", site.name);
                return Err(unfinished(&failure, hint));
            }
            self.local()?.discard(&site.name);
            self.update_endpoints();
        }
        Ok(())
    }
}
