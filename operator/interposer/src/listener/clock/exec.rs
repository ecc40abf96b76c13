//! Traces a thread across an exec, and replaces the vDSO before the new program's first instruction.

use std::{
    io,
    os::unix::fs::FileExt as _,
    thread,
    time::{Duration, Instant},
};

use nix::libc::{self, user_regs_struct};

use super::{
    Shared,
    tracee::{Control, Tracee},
};
use crate::{
    listener::call::{Call, Memory, Reply},
    model::PAGE,
    protocol::Role,
};

/// The listener answers an `execve` with these invalid arguments with a descriptor of the shared page. Unlike
/// opening a path, this works for any user and in any root folder.
pub const PAGE_REQUEST: [u64; 2] = [0, u64::from_be_bytes(*b"netsplit")];
const CODE_SEGMENT_64_BIT: u64 = 0x33;

pub fn trace(call: &Call, shared: &Shared) {
    if let Err(error) = follow(call, shared)
        && error.raw_os_error() != Some(libc::ESRCH)
    {
        shared.miss(call.thread, &error);
    }
}

fn follow(call: &Call, shared: &Shared) -> io::Result<()> {
    let mut tracee = Tracee { pid: call.thread as i32 };
    // The id of a killed thread could belong to another process by now.
    if !call.is_waiting() {
        return Ok(());
    }
    if let Err(error) = tracee.control(Control::Seize) {
        if call.is_waiting() {
            shared.miss(call.thread, &io::Error::other(format!("it cannot be traced: {error}")));
        }
        return call.reply(Reply::Continue);
    }
    // This stops the thread even if the exec fails, and before it can try the next folder of its PATH.
    tracee.control(Control::Interrupt)?;
    // A kernel may restart the call if the reply arrives before the thread has noticed the interrupt.
    let deadline = Instant::now() + Duration::from_secs(1);
    while call.is_waiting() && !call.seems_signalled() && Instant::now() < deadline {
        thread::sleep(Duration::from_micros(100));
    }
    call.reply(Reply::Continue)?;
    let stop = tracee.wait()?;
    if stop.event == libc::PTRACE_EVENT_EXEC {
        let mask = tracee.replace_signal_mask(u64::MAX)?;
        tracee.step()?;
        let registers = tracee.registers()?;
        let result = replace_vdso(&mut tracee, &registers, shared, call.role);
        // This fails if the thread was killed, so that the error above is not counted as a miss.
        tracee.set_registers(&registers)?;
        tracee.replace_signal_mask(mask)?;
        if let Err(error) = result {
            shared.miss(call.thread, &error);
        }
    }
    Ok(tracee.control(Control::Detach { signal: stop.signal })?)
}

fn replace_vdso(
    tracee: &mut Tracee,
    registers: &user_regs_struct,
    shared: &Shared,
    role: Role,
) -> io::Result<()> {
    const READ: u64 = libc::PROT_READ as u64;
    const WRITE: u64 = libc::PROT_WRITE as u64;
    const EXECUTE: u64 = libc::PROT_EXEC as u64;
    const PRIVATE: u64 = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS) as u64;

    if registers.cs != CODE_SEGMENT_64_BIT {
        return Err(io::Error::other("it runs a 32-bit program"));
    }
    let pid = tracee.pid as u32;
    let memory = Memory::open(pid)?;
    let pointer = find_vdso_pointer(&memory, registers.rsp)?;
    let kernel = memory.word(pointer, 0)?;
    let mut inject = |number, args: &[u64]| tracee.inject(kernel + shared.kernel.syscall, number, args);

    let fd = inject(libc::SYS_execve, &PAGE_REQUEST)?;
    let page = inject(libc::SYS_mmap, &[0, PAGE, READ | WRITE, libc::MAP_SHARED as u64, fd]);
    inject(libc::SYS_close, &[fd])?;
    let page = page?;
    let image = inject(libc::SYS_mmap, &[0, PAGE, READ | WRITE, PRIVATE, u64::MAX])?;
    memory.0.write_all_at(
        &shared.kernel.wrapper(kernel, page, page + shared.page.assign_slot(pid, role)),
        image,
    )?;
    inject(libc::SYS_mprotect, &[image, PAGE, READ | EXECUTE])?;
    memory.0.write_all_at(&image.to_ne_bytes(), pointer)
}

/// A new stack holds `argc`, the arguments, a zero, the environment, a zero, and the auxiliary vector.
fn find_vdso_pointer(memory: &Memory, stack: u64) -> io::Result<u64> {
    let mut index = memory.word(stack, 0)? + 2;
    while memory.word(stack, index)? != 0 {
        index += 1;
    }
    index += 1;
    loop {
        match memory.word(stack, index)? {
            libc::AT_SYSINFO_EHDR => return Ok(stack + 8 * (index + 1)),
            libc::AT_NULL => return Err(io::Error::other("it has no vDSO")),
            _ => index += 2,
        }
    }
}
