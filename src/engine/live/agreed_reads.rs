//! [Agreed reads](kvsim_core::node::agreed_reads) of live nodes: one inquiry to each.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::node::agreed_reads::{AgreedRead, Answers, Question, ReplicaAccess, read_agreed};
use kvsim_core::types::{Key, Level, NodeId};
use kvsim_sim::api::Error;

use super::bulk::{Finding, Inquiry, MAX_QUESTIONS};
use super::{LiveClient, NodeAddr, REFRESH_INTERVAL};

impl LiveClient {
    /// Calls [`read_agreed`] with the client's ring.
    pub(crate) fn read_agreed(&mut self, keys: &[Key], level: Level) -> Vec<Option<AgreedRead>> {
        self.refresh();
        let routing = Arc::clone(&self.routing);
        read_agreed(self, &routing.ring, &keys[..keys.len().min(MAX_QUESTIONS)], level)
    }

    /// Reads the first of `keys` on the node `name` alone, as in [`read_agreed`].
    pub(crate) fn read_copies(
        &mut self,
        name: &str,
        keys: &[Key],
    ) -> Result<Vec<Option<AgreedRead>>, Error> {
        let node = self.select(Some(name))?.remove(0);
        let question = |key: &Key| Question { key: key.clone(), wants_entry: true };
        let questions = keys.iter().take(MAX_QUESTIONS).map(question).collect();
        let inquiry = Inquiry::Entries { epoch: self.routing.epoch, questions };
        let finding = match self.inquire(&[(&node, inquiry)]).remove(0) {
            Ok(finding) => finding,
            Err(failure) => return Err(self.all_silent(&vec![(node, failure)])),
        };

        let mut reads = match (finding, self.routing.member(name)) {
            (Ok(Finding::Entries(Some(answers))), Some(member)) => {
                answers.into_reads(member.id).take(keys.len()).collect()
            }
            _ => Vec::new(),
        };
        if reads.is_empty() {
            reads.resize_with(keys.len(), || None);
        }
        Ok(reads)
    }

    fn address_of(&self, id: NodeId) -> Option<NodeAddr> {
        self.routing.node(self.routing.members.iter().find(|member| member.id == id)?)
    }
}

impl ReplicaAccess for LiveClient {
    fn is_responsive(&self, id: NodeId) -> bool {
        let has_declined = self.declining.get(&id).is_some_and(|until| self.http.now() < *until);
        !has_declined && self.address_of(id).is_some_and(|node| !self.is_silent(&node))
    }

    fn ask(&mut self, questions: BTreeMap<NodeId, Vec<Question>>) -> BTreeMap<NodeId, Answers> {
        let epoch = self.routing.epoch;
        let with_address = |id: &NodeId| (*id, self.address_of(*id).expect("it is responsive"));
        let nodes: Vec<(NodeId, NodeAddr)> = questions.keys().map(with_address).collect();
        let inquiries =
            questions.into_values().map(|questions| Inquiry::Entries { epoch, questions });
        let inquiries: Vec<_> = nodes.iter().map(|(_, node)| node).zip(inquiries).collect();

        let mut answers = BTreeMap::new();
        let responses = self.inquire(&inquiries);
        // If no node responds, the error of the gets will name them.
        let has_response = responses.iter().any(Result::is_ok);
        for ((id, node), response) in nodes.iter().zip(responses) {
            if self.observe(node, response.as_ref().err()) && has_response {
                self.note_left_out(node);
            }
            match response {
                Ok(Ok(Finding::Entries(Some(found)))) => _ = answers.insert(*id, found),
                // It may be recovering, or have another ring. Others can take its place.
                Ok(_) => _ = self.declining.insert(*id, self.http.now() + REFRESH_INTERVAL),
                Err(_) => {}
            }
        }
        answers
    }
}
