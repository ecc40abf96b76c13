//! Answers the system calls that read the wall clock without the vDSO.

use std::{fs, io, mem::offset_of, os::unix::fs::FileExt as _, time::Duration};

use nix::{errno::Errno, libc, time::ClockId};

use crate::listener::call::{Call, mapped_range};

pub const CALLS: [i64; 5] = [
    libc::SYS_clock_gettime,
    libc::SYS_gettimeofday,
    libc::SYS_time,
    libc::SYS_adjtimex,
    libc::SYS_clock_adjtime,
];

/// Writes the shifted time into the caller's memory, and returns the call's result. Returns `None` if the kernel has to
/// answer, because the call reads no time or will be rejected.
pub fn answer(call: &Call, offset_ms: i64) -> io::Result<Option<i64>> {
    if is_from_kernel_vdso(call)? {
        return Ok(None);
    }
    let memory = call.memory()?;
    let write = |address: u64, bytes: &[u8]| memory.0.write_all_at(bytes, address).is_ok();
    let now = |clock: ClockId| clock.now().map(|time| shifted(time.into(), offset_ms));
    let [first, second, ..] = call.args;
    Ok(match call.number {
        libc::SYS_clock_gettime => {
            write(second, &encode(now(ClockId::from_raw(first as i32))?, 1)).then_some(0)
        }
        libc::SYS_gettimeofday => {
            let has_time = write(first, &encode(now(ClockId::CLOCK_REALTIME)?, 1_000));
            (has_time && (second == 0 || write(second, &[0; 8]))).then_some(0)
        }
        libc::SYS_time => {
            let seconds = now(ClockId::CLOCK_REALTIME_COARSE)?.as_secs();
            (first == 0 || write(first, &seconds.to_ne_bytes())).then_some(seconds as i64)
        }
        number => {
            let address = if number == libc::SYS_adjtimex { first } else { second };
            // A call with any mode adjusts the machine's clock, which is not the listener's to allow.
            if memory.read(address).ok() != Some([0; 4]) {
                return Ok(None);
            }
            let (state, bytes) = shifted_timex(now(ClockId::CLOCK_REALTIME)?)?;
            write(address, &bytes).then_some(state)
        }
    })
}

/// With some clock sources, the kernel's vDSO makes the system call, and our vDSO then shifts its result.
fn is_from_kernel_vdso(call: &Call) -> io::Result<bool> {
    let maps = fs::read(call.proc("maps"))?;
    let maps = String::from_utf8_lossy(&maps);
    let vdso = maps.lines().rfind(|line| line.ends_with(" [vdso]")).and_then(mapped_range);
    Ok(vdso.is_some_and(|vdso| vdso.contains(&call.address)))
}

fn shifted(time: Duration, offset_ms: i64) -> Duration {
    let offset = Duration::from_millis(offset_ms.unsigned_abs());
    if offset_ms < 0 { time.saturating_sub(offset) } else { time + offset }
}

/// Returns a `timespec` or a `timeval`, whose fraction has a unit of this many nanoseconds.
fn encode(time: Duration, unit: u32) -> Vec<u8> {
    [time.as_secs(), (time.subsec_nanos() / unit).into()].iter().flat_map(|word| word.to_ne_bytes()).collect()
}

/// Returns the state of the kernel's clock, and its `struct timex` with this time.
#[allow(unsafe_code, reason = "nix does not wrap adjtimex")]
fn shifted_timex(time: Duration) -> io::Result<(i64, [u8; size_of::<libc::timex>()])> {
    let mut bytes = [0; size_of::<libc::timex>()];
    // SAFETY: The buffer has the size of the structure, and the kernel needs no alignment. With `modes` set to zero,
    // the call only reads.
    let state = Errno::result(unsafe { libc::syscall(libc::SYS_adjtimex, bytes.as_mut_ptr()) })?;
    let status =
        bytes[offset_of!(libc::timex, status)..].first_chunk().copied().map_or(0, i32::from_ne_bytes);
    let time = encode(time, if status & libc::STA_NANO == 0 { 1_000 } else { 1 });
    bytes[offset_of!(libc::timex, time)..][..time.len()].copy_from_slice(&time);
    Ok((state, bytes))
}
