//! The messages between nodes. A new tip is pushed as an outline. Anything that is missing, from one lost
//! frame to a whole chain, is recovered in the same way: a node that hears of an unknown tip lists the blocks
//! that it has, and receives the blocks that follow them.

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use netsplit_chain::CheckedBlock;
use netsplit_core::{Block, Hash, Header, Height, Outline, PublicKey, WholeBlock, decode, encode};
use netsplit_store::{Column, Store, StoreError};

use crate::{Engine, Host};

/// The version byte of these messages. It is distinct from the versions of the BFT messages, which count up
/// from 1.
const VERSION: u8 = 0xA1;
const BLOCKS_AN_ANSWER: usize = 16;
const ANSWERS_A_TICK: u32 = 32;

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Message {
    Tip {
        height: Height,
        id: Hash,
    },
    Outline(Outline),
    /// A request for the blocks that the sender is missing. The answer consists of blocks of the best
    /// published branch, followed by its tip.
    Want {
        final_height: Height,
        final_id: Hash,
        unfinal: Vec<Hash>,
    },
    Block(Block),
}

impl Message {
    pub fn to_bytes(&self) -> Bytes {
        encode(&(VERSION, self))
    }

    pub fn from_bytes(frame: &[u8]) -> Option<Self> {
        decode("message", frame.strip_prefix(&[VERSION])?).ok()
    }

    /// Returns a stable name for metrics.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Tip { .. } => "tip",
            Self::Outline(_) => "outline",
            Self::Want { .. } => "want",
            Self::Block(_) => "block",
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Peer {
    /// Whether a request to the peer is outstanding. It is cleared when the peer delivers a new block, or at
    /// the next tick.
    is_asked: bool,
    answers: u32,
    /// The height of the last tip that the peer has reported.
    height: Option<Height>,
}

impl<S: Store, H: Host> Engine<S, H> {
    pub fn peer_up(&mut self, peer: PublicKey) {
        self.peers.insert(peer, Peer::default());
        self.send_tip(&peer);
    }

    pub fn peer_down(&mut self, peer: &PublicKey) {
        self.peers.remove(peer);
    }

    pub fn peers(&self) -> usize {
        self.peers.len()
    }

    /// Returns the number of peers that have reported their tips.
    pub fn heard_peers(&self) -> usize {
        self.peers.values().filter(|peer| peer.height.is_some()).count()
    }

    /// Resets the per-peer request limits, and sends this node's tip to all peers. Call this once a second.
    pub fn tick(&mut self) {
        for peer in self.peers.values_mut() {
            *peer = Peer { height: peer.height, ..Peer::default() };
        }
        for peer in self.peers.keys().copied().collect::<Vec<_>>() {
            self.send_tip(&peer);
        }
    }

    /// Records a peer's height and updates `peers_height`. That is the median except for a newcomer, so a
    /// minority of lying peers can stop only a newcomer from mining.
    fn hear(&mut self, from: &PublicKey, height: Height) {
        self.peers.entry(*from).and_modify(|peer| peer.height = Some(height));
        let mut heights: Vec<Height> = self.peers.values().filter_map(|peer| peer.height).collect();
        heights.sort_unstable();
        let highest = heights.len().saturating_sub(1);
        let counted = if self.is_newcomer { highest } else { highest / 2 };
        self.peers_height = heights.get(counted).copied().unwrap_or(0);
        self.is_newcomer &= self.chain.height() == 0 || self.is_behind();
    }

    /// Returns whether the block is new and its parent is known.
    fn can_judge(&self, header: &Header) -> bool {
        !self.tree.knows(&header.id()) && self.tree.knows(&header.parent)
    }

    pub fn receive(&mut self, from: &PublicKey, message: Message) -> Result<(), StoreError> {
        match message {
            Message::Tip { height, id } => {
                self.hear(from, height);
                self.seek(from, height, &id);
            }
            Message::Outline(outline) => {
                let height = outline.header().height;
                let id = outline.header().id();
                if self.can_judge(outline.header())
                    && let Some(block) =
                        outline.fill(self.chain.limits().max_block_bytes, |id| self.host.waiting(id))
                {
                    self.accept(&block, Some(from))?;
                }
                self.seek(from, height, &id);
            }
            Message::Want { final_height, final_id, unfinal } => {
                self.answer(from, final_height, final_id, &unfinal)?;
            }
            // Drop the block before hashing its body, because several peers answer with the same blocks.
            Message::Block(block) if !self.can_judge(&block.header) => {}
            Message::Block(block) => match WholeBlock::new(block) {
                Ok(block) => {
                    if self.accept(&block, Some(from))? {
                        self.peers.entry(*from).and_modify(|peer| peer.is_asked = false);
                    }
                }
                Err(mismatch) => self.host.blame(from, &mismatch.into()),
            },
        }
        Ok(())
    }

    pub(crate) fn announce(&mut self, id: &Hash, except: Option<&PublicKey>) {
        let Some(block) = self.tree.get(id).map(CheckedBlock::block) else { return };
        // A node that is catching up does not relay old blocks.
        if except.is_some()
            && block.header.time_ms + self.config.rules.final_depth * self.config.block_time_ms
                < self.host.now_ms()
        {
            return;
        }
        let outline = Message::Outline(Outline::of(block.clone(), |id| self.host.has_relayed(id)));
        for peer in self.peers.keys().filter(|peer| Some(*peer) != except) {
            self.host.send(peer, &outline);
        }
    }

    fn send_tip(&mut self, to: &PublicKey) {
        let height = self.tip().map_or(self.chain.height(), |tip| tip.height);
        self.host.send(to, &Message::Tip { height, id: self.public });
    }

    fn seek(&mut self, from: &PublicKey, height: Height, id: &Hash) {
        let head = self.chain.head();
        if height > head.height
            && !self.tree.knows(id)
            && let Some(peer) = self.peers.get_mut(from).filter(|peer| !peer.is_asked)
        {
            peer.is_asked = true;
            let unfinal = self.tree.blocks().map(CheckedBlock::id).collect();
            self.host.send(from, &Message::Want { final_height: head.height, final_id: head.id, unfinal });
        }
    }

    fn answer(
        &mut self,
        to: &PublicKey,
        mut height: Height,
        mut parent: Hash,
        known: &[Hash],
    ) -> Result<(), StoreError> {
        let Some(peer) = self.peers.get_mut(to).filter(|peer| peer.answers < ANSWERS_A_TICK) else {
            return Ok(());
        };
        peer.answers += 1;
        // No branch is longer than twice the final depth.
        let last = height.saturating_add(2 * self.config.rules.final_depth + BLOCKS_AN_ANSWER as u64);
        let mut sent = 0;
        // A peer whose final block is not on this branch cannot use any of it.
        while height < last
            && sent < BLOCKS_AN_ANSWER
            && let Some(block) = self.block_at(height + 1)?.filter(|block| block.header.parent == parent)
        {
            (height, parent) = (height + 1, block.id());
            if !known.contains(&parent) {
                self.host.send(to, &Message::Block(block));
                sent += 1;
            }
        }
        self.send_tip(to);
        Ok(())
    }

    fn block_at(&self, height: Height) -> Result<Option<Block>, StoreError> {
        match self.chain.block(height)? {
            Some((bytes, _)) => Block::from_bytes(&bytes)
                .map(Some)
                .map_err(|source| StoreError::Corrupt { column: Column::Blocks, source }),
            None => Ok(self
                .tree
                .branch(&self.public)
                .map(CheckedBlock::block)
                .find(|block| block.header.height == height)
                .cloned()),
        }
    }
}
