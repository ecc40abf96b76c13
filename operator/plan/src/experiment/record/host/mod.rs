//! What is recorded of the run's surroundings: the host, the links and the operator.

pub(crate) mod gaps;
pub(crate) mod links;
pub(crate) mod pressure;
