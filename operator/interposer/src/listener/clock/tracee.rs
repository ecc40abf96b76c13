//! A thread that the calling thread traces. `ESRCH` from any method means that it was killed.
#![allow(unsafe_code, reason = "nix wraps neither signal masks nor real-time signals for ptrace")]

use nix::{
    Result,
    errno::Errno,
    libc::{self, user_regs_struct},
};

const SYSCALL_STOP: i32 = libc::SIGTRAP | 0x80;
const ERESTARTSYS: i64 = 512;

pub struct Tracee {
    pub pid: i32,
}

pub struct Stop {
    pub event: i32,
    /// The signal that the thread was about to receive, or 0.
    pub signal: i32,
}

/// The requests that take no pointer.
#[derive(Clone, Copy)]
pub enum Control {
    Seize,
    Interrupt,
    Resume { signal: i32 },
    Detach { signal: i32 },
}

impl Tracee {
    pub fn control(&self, control: Control) -> Result<()> {
        let (request, data) = match control {
            // A program must not run on with the registers of an injected call if its tracer dies.
            Control::Seize => (
                libc::PTRACE_SEIZE,
                libc::PTRACE_O_TRACEEXEC | libc::PTRACE_O_TRACESYSGOOD | libc::PTRACE_O_EXITKILL,
            ),
            Control::Interrupt => (libc::PTRACE_INTERRUPT, 0),
            Control::Resume { signal } => (libc::PTRACE_SYSCALL, signal),
            Control::Detach { signal } => (libc::PTRACE_DETACH, signal),
        };
        // SAFETY: These requests access no memory of this process.
        Errno::result(unsafe { libc::ptrace(request, self.pid, 0_usize, data as usize) }).map(drop)
    }

    pub fn wait(&mut self) -> Result<Stop> {
        let mut status = 0;
        // An exec gives a thread the id of its process, so this waits for any tracee of the calling thread.
        // SAFETY: The call writes one integer.
        let pid = unsafe { libc::waitpid(-1, &raw mut status, libc::__WALL | libc::__WNOTHREAD) };
        if pid < 0 || !libc::WIFSTOPPED(status) {
            return Err(Errno::ESRCH);
        }
        self.pid = pid;
        let event = status >> 16;
        Ok(Stop { event, signal: if event == 0 { libc::WSTOPSIG(status) } else { 0 } })
    }

    /// Runs to the next entry or exit of a system call. A SIGSTOP on the way takes effect at the detach.
    pub fn step(&mut self) -> Result<()> {
        let mut signal = 0;
        while signal != SYSCALL_STOP {
            self.control(Control::Resume { signal })?;
            signal = self.wait()?.signal;
        }
        Ok(())
    }

    pub fn registers(&self) -> Result<user_regs_struct> {
        // SAFETY: The structure has only integers, and the request fills in exactly this structure.
        unsafe {
            let mut registers: user_regs_struct = std::mem::zeroed();
            Errno::result(libc::ptrace(libc::PTRACE_GETREGS, self.pid, 0_usize, &raw mut registers))?;
            Ok(registers)
        }
    }

    pub fn set_registers(&self, registers: &user_regs_struct) -> Result<()> {
        // SAFETY: The request reads exactly this structure.
        Errno::result(unsafe {
            libc::ptrace(libc::PTRACE_SETREGS, self.pid, 0_usize, std::ptr::from_ref(registers))
        })
        .map(drop)
    }

    pub fn replace_signal_mask(&self, mask: u64) -> Result<u64> {
        let mut previous = 0_u64;
        // SAFETY: Each request accesses the 8 bytes that it is given.
        unsafe {
            Errno::result(libc::ptrace(libc::PTRACE_GETSIGMASK as _, self.pid, 8_usize, &raw mut previous))?;
            Errno::result(libc::ptrace(libc::PTRACE_SETSIGMASK as _, self.pid, 8_usize, &raw const mask))?;
        }
        Ok(previous)
    }

    /// Makes the thread execute the `syscall` instruction at the given address. This overwrites its registers.
    pub fn inject(&mut self, instruction: u64, number: i64, given: &[u64]) -> Result<u64> {
        let [rdi, rsi, rdx, r10, r8, r9] =
            std::array::from_fn(|index| given.get(index).copied().unwrap_or(0));
        let registers = user_regs_struct {
            rip: instruction,
            rax: number as u64,
            rdi,
            rsi,
            rdx,
            r10,
            r8,
            r9,
            ..self.registers()?
        };
        loop {
            self.set_registers(&registers)?;
            self.step()?;
            self.step()?;
            let result = self.registers()?.rax;
            match (result as i64).wrapping_neg() {
                ERESTARTSYS => {}
                errno @ 1..4096 => return Err(Errno::from_raw(errno as i32)),
                _ => return Ok(result),
            }
        }
    }
}
