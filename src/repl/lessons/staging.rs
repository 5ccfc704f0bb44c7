//! The marks that choose the picture of a step on the page. A terminal ignores them.

use std::mem;

use kvsim_sim::api::recording::{RecordedEvent, SceneName};
use serde::Deserialize;
use serde::de::value::{self, StrDeserializer};

/// What `# scene:`, `# headline:` and `# clients:` have set so far in a chapter.
#[derive(Default)]
pub(crate) struct Staging {
    scene: Option<SceneName>,
    headline: String,
    /// The name and the coordinator of each client.
    clients: Vec<(String, String)>,
}

impl Staging {
    /// Sets the scene of all further steps. The error lists the names of the scenes.
    pub(super) fn set_scene(&mut self, name: &str) -> Result<(), String> {
        let scene = SceneName::deserialize(StrDeserializer::<value::Error>::new(name))
            .map_err(|error| error.to_string().replacen("variant", "scene", 1))?;
        self.scene = Some(scene);
        Ok(())
    }

    /// Returns the headline of the next step.
    pub(super) fn headline(&mut self) -> Result<&mut String, String> {
        self.require_scene("# headline:")?;
        Ok(&mut self.headline)
    }

    /// Sets the two clients of all further steps. Each is a coordinator, or `NAME@NODE`.
    pub(super) fn set_clients(&mut self, text: &str) -> Result<(), String> {
        self.require_scene("# clients:")?;
        self.clients.clear();
        for (number, word) in (1..).zip(text.split_whitespace()) {
            self.clients.push(match word.split_once('@') {
                Some((name, node)) => (name.to_owned(), node.to_owned()),
                None => (format!("client {number}"), word.to_owned()),
            });
        }
        match self.clients.as_slice() {
            [(_, first), (_, second)] if first != second => Ok(()),
            _ => Err("`# clients:` takes two different nodes, such as `node1 node2`".to_owned()),
        }
    }

    /// Returns the scene of the next step, if it has one, and uses up the headline.
    pub(super) fn next_scene(&mut self) -> Option<RecordedEvent> {
        let name = self.scene?;
        let headline = mem::take(&mut self.headline);
        let headline = if headline.is_empty() { None } else { Some(headline) };
        Some(RecordedEvent::Scene { name, headline, clients: self.clients.clone() })
    }

    fn require_scene(&self, mark: &str) -> Result<(), String> {
        match self.scene {
            Some(_) => Ok(()),
            None => Err(format!("`{mark}` must follow a `# scene:` of its chapter")),
        }
    }
}
