//! What is recorded of the chain as a whole: its blocks, states, pace, validators and final audit.

pub(crate) mod agreement;
pub(crate) mod final_audit;
pub(crate) mod finality;
pub(crate) mod lost_blocks;
pub(crate) mod measured_pace;
pub(crate) mod misbehaviour;
pub(crate) mod missing_blocks;
pub(crate) mod pace;
pub(crate) mod results;
pub(crate) mod validity;
pub(crate) mod voting_power;
