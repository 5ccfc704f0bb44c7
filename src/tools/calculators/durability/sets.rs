//! The sets of nodes that hold all copies of some key, and the chance that random deaths cover one of them.
//!
//! The chance is exact for few nodes, for a ring with one token a node, and for sets that do not overlap. Otherwise it
//! is sampled. Plain trials would never see a rare loss. So those trials begin with one set dead and measure only how
//! often sets die together (Karp and Luby, "Monte-Carlo Algorithms for Enumeration and Reliability Problems", 1983).

use crate::command::CommandError;
use crate::ring::{Member, Ring};
use crate::tools::calculators::QueryContext;
use crate::types::MAX_COPIES;
use crate::types::rng::{Rng, RngStreams};

/// The distinct replica sets of a placement.
pub struct ReplicaSets {
    nodes: usize,
    /// At most `nodes`.
    copies: usize,
    /// The first `copies` entries of each are its nodes.
    pub sets: Vec<[u16; MAX_COPIES]>,
    /// The most sets that one node is in.
    max_degree: usize,
    /// True if the sets are all runs of neighbours on a circle.
    is_circle: bool,
}

/// The chance of a loss for each number of dead nodes, from none to all.
pub struct LossCurve {
    pub chances: Vec<f64>,
    /// Independent samples of the curve, whose mean it is. An exact curve has none.
    pub batches: Vec<Vec<f64>>,
}

impl ReplicaSets {
    /// Returns the sets of kvsim's ring. The members are numbered from 0.
    pub fn ring(members: &[Member], copies: usize) -> ReplicaSets {
        let ring = Ring::new(members, copies as u8);
        let sets = ring.ranges().map(|(_, owners)| sorted_set(copies, |index| owners.as_slice()[index].0 as u16));
        let is_circle = members.iter().all(|member| member.vnodes == 1);
        ReplicaSets::new(members.len(), copies, sets.collect(), is_circle)
    }

    /// Returns copysets (Cidon et al. 2013): the nodes are shuffled and cut into sets, once for every `copies - 1` of
    /// the scatter width. A last set that is too small is filled from the first.
    pub fn copysets(nodes: usize, copies: usize, scatter_width: usize, seed: u64) -> ReplicaSets {
        let mut rng = RngStreams::new(seed).stream("copysets");
        let mut order: Vec<u16> = (0..nodes as u16).collect();
        let mut sets = Vec::new();
        for _ in 0..scatter_width.div_ceil((copies - 1).max(1)) {
            let shuffled: Vec<u16> = shuffle(&mut order, &mut rng).collect();
            for first in (0..nodes).step_by(copies) {
                sets.push(sorted_set(copies, |index| shuffled[(first + index) % nodes]));
            }
        }
        ReplicaSets::new(nodes, copies, sets, false)
    }

    fn new(nodes: usize, copies: usize, mut sets: Vec<[u16; MAX_COPIES]>, is_circle: bool) -> ReplicaSets {
        sets.sort_unstable();
        sets.dedup();

        let mut degrees = vec![0; nodes];
        for set in &sets {
            for node in &set[..copies] {
                degrees[usize::from(*node)] += 1;
            }
        }
        ReplicaSets { nodes, copies, sets, max_degree: degrees.into_iter().max().unwrap_or(0), is_circle }
    }

    /// Returns the exact curve if possible, else one from at least `trials` trials.
    pub fn curve(&self, context: &QueryContext<'_>, trials: u64) -> Result<LossCurve, CommandError> {
        let chances = if let Some(chances) = (0..=self.nodes).map(|dead| self.obvious(dead)).collect() {
            chances
        } else if self.is_circle || self.max_degree == 1 {
            self.by_formula()
        } else if self.nodes <= MAX_ENUMERATED_NODES {
            self.by_enumeration()
        } else {
            return self.by_sampling(context, trials);
        };
        Ok(LossCurve { chances, batches: Vec::new() })
    }

    /// Returns the chance of a loss where counting the sets decides it.
    pub fn obvious(&self, dead: usize) -> Option<f64> {
        let has_every_set = self.mean_dead_sets(self.copies) > 1.0 - 1e-12;
        // Each survivor keeps at most `max_degree` sets alive.
        let survivors_miss_a_set = (self.nodes - dead) * self.max_degree < self.sets.len();
        if survivors_miss_a_set || (has_every_set && dead >= self.copies) {
            return Some(1.0);
        }
        // So few deaths cover at most one set. The mean number of dead sets is then the chance of a loss.
        (dead <= self.copies).then(|| self.mean_dead_sets(dead))
    }

    fn mean_dead_sets(&self, dead: usize) -> f64 {
        self.sets.len() as f64 * all_dead(self.copies, dead, self.nodes)
    }

    /// Uses inclusion and exclusion: over the sets if they do not overlap, else over the gaps between survivors.
    pub fn by_formula(&self) -> Vec<f64> {
        let series = |dead: usize| {
            let (groups, nodes) =
                if self.is_circle { (self.nodes - dead, self.nodes - 1) } else { (self.sets.len(), self.nodes) };
            let mut sum = 0.0;
            let mut term = -1.0;
            for taken in 0..groups.min(dead / self.copies) {
                let used = taken * self.copies;
                term *=
                    -((groups - taken) as f64) / (taken + 1) as f64 * all_dead(self.copies, dead - used, nodes - used);
                sum += term;
            }
            sum
        };

        let chances = (0..=self.nodes).map(|dead| self.obvious(dead).unwrap_or_else(|| series(dead)));
        // Closer to 1 the terms grow so large that rounding spoils their sum.
        let mut chances: Vec<f64> = chances.take_while(|chance| *chance < 1.0 - 1e-7).collect();
        chances.resize(self.nodes + 1, 1.0);
        chances
    }

    /// Looks at every subset of the nodes, as a bit mask.
    pub fn by_enumeration(&self) -> Vec<f64> {
        let mut loses = vec![false; 1 << self.nodes];
        for set in &self.sets {
            let mask: usize = set[..self.copies].iter().map(|node| 1_usize << node).sum();
            loses[mask] = true;
        }

        let mut counts = vec![(0.0, 0.0); self.nodes + 1];
        for dead in 0..loses.len() {
            // A subset loses if it does so with one node less. That smaller mask has been decided already.
            loses[dead] = loses[dead] || (0..self.nodes).any(|node| loses[dead & !(1 << node)]);
            let (losing, all) = &mut counts[dead.count_ones() as usize];
            *losing += f64::from(loses[dead]);
            *all += 1.0;
        }
        counts.into_iter().map(|(losing, all)| losing / all).collect()
    }

    /// Estimates the curve from batches of trials. It needs two copies or more.
    pub fn by_sampling(&self, context: &QueryContext<'_>, trials: u64) -> Result<LossCurve, CommandError> {
        let mut partners = vec![Vec::new(); self.nodes];
        for set in self.sets.iter().map(|set| &set[..self.copies]) {
            for node in set {
                partners[usize::from(*node)].extend(set.iter().filter(|other| *other != node));
            }
        }

        let pool = &context.pool;
        let streams = RngStreams::new(context.seed);
        let batches = pool.map("failures", BATCHES, |batch| {
            let rng = streams.stream(&format!("failures {batch}"));
            self.sample(&partners, rng, trials.div_ceil(BATCHES as u64), || pool.check().is_ok())
        })?;
        let mean = |dead: usize| batches.iter().map(|batch| batch[dead]).sum::<f64>() / BATCHES as f64;
        Ok(LossCurve { chances: (0..=self.nodes).map(mean).collect(), batches })
    }

    /// Returns one sample of the curve. `partners` lists for each node the other nodes of its sets, set after set.
    fn sample(&self, partners: &[Vec<u16>], mut rng: Rng, trials: u64, goes_on: impl Fn() -> bool) -> Vec<f64> {
        // Returns the number of sets that die with the node.
        let kill = |is_dead: &mut [bool], node: u16| {
            is_dead[usize::from(node)] = true;
            let sets = partners[usize::from(node)].chunks_exact(self.copies - 1);
            // The first partner is usually alive. Testing it alone is a shortcut, and does not change the result.
            sets.filter(|others| {
                is_dead[usize::from(others[0])] && others.iter().all(|other| is_dead[usize::from(*other)])
            })
            .count()
        };

        // A loss counts as rare while less than one set dies on average. There the curve comes from `shares`, the
        // trials that begin with a dead set. Beyond that it comes from `first_losses`, the plain trials.
        let rare = (0..=self.nodes).take_while(|dead| self.mean_dead_sets(*dead) < 1.0).count();
        let mut shares = vec![0.0; rare];
        let mut first_losses = vec![0.0; self.nodes + 1];
        let mut order: Vec<u16> = (0..self.nodes as u16).collect();
        let mut is_dead = vec![false; self.nodes];
        for _ in (0..trials).take_while(|_| goes_on()) {
            is_dead.fill(false);
            let survived = shuffle(&mut order, &mut rng).take_while(|node| kill(&mut is_dead, *node) == 0).count();
            first_losses[survived + 1] += 1.0;

            // A loss of several sets can be reached from each of them, so each gets an equal share of it.
            is_dead.fill(false);
            let set = &self.sets[rng.below(self.sets.len() as u64) as usize][..self.copies];
            let victims = set.iter().copied().chain(shuffle(&mut order, &mut rng).filter(|node| !set.contains(node)));
            let mut dead_sets = 0;
            for (share, node) in shares[1..].iter_mut().zip(victims) {
                dead_sets += kill(&mut is_dead, node);
                *share += 1.0 / dead_sets.max(1) as f64;
            }
        }

        let mut losses = 0.0;
        let chance = |dead: usize| {
            losses += first_losses[dead];
            shares.get(dead).map_or(losses, |share| share * self.mean_dead_sets(dead)) / trials as f64
        };
        (0..=self.nodes).map(chance).collect()
    }
}

impl LossCurve {
    /// Returns the standard error of a figure that is computed from the curve, or `None` if the curve is exact.
    pub fn error(&self, figure: impl Fn(&[f64]) -> f64) -> Option<f64> {
        let mean = figure(&self.chances);
        let squares = self.batches.iter().map(|batch| figure(batch) - mean).map(|difference| difference * difference);
        squares.reduce(|sum, square| sum + square).map(|sum| (sum / (BATCHES * (BATCHES - 1)) as f64).sqrt())
    }
}

/// Returns the chance that `copies` given nodes are all among `dead` random ones of `nodes`.
pub fn all_dead(copies: usize, dead: usize, nodes: usize) -> f64 {
    (0..copies).map(|taken| dead.saturating_sub(taken) as f64 / (nodes - taken) as f64).product()
}

fn sorted_set(copies: usize, node: impl Fn(usize) -> u16) -> [u16; MAX_COPIES] {
    let mut set = std::array::from_fn(|index| if index < copies { node(index) } else { 0 });
    set[..copies].sort_unstable();
    set
}

/// Returns the nodes in random order. Only those that are taken cost time.
fn shuffle(nodes: &mut [u16], rng: &mut Rng) -> impl Iterator<Item = u16> {
    (0..nodes.len()).map(move |index| {
        nodes.swap(index, index + rng.below((nodes.len() - index) as u64) as usize);
        nodes[index]
    })
}

/// These nodes have a million subsets.
const MAX_ENUMERATED_NODES: usize = 20;
/// So many batches give the standard error to about a tenth.
const BATCHES: usize = 50;
