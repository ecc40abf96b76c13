//! Thread priorities, which determine what runs first on a busy machine.

/// The nice value of the threads with a lower priority. Each step reduces a thread's share of the processor
/// by about a tenth.
const STEPS: i32 = 5;

/// Lowers the calling thread's priority. Verifying signatures is most of a node's work, and at the same
/// priority as consensus it makes rounds time out under load. At a lower priority, the queue fills up
/// instead, and excess transactions are refused.
#[allow(unsafe_code)]
pub fn yield_to_consensus() {
    // SAFETY: the call takes three numbers; on Linux a `who` of 0 is the calling thread.
    let result = unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, STEPS) };
    if result != 0 {
        // Lowering the priority needs no privilege. If it fails anyway, the node is merely less stable under
        // load.
        tracing::debug!(error = %std::io::Error::last_os_error(), "the priority stays as it is");
    }
}
