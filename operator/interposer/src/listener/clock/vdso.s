// The code of the replacement vDSO. It is data to the listener, which copies it into each program, so it
// may only refer to its own labels. The functions follow the System V calling convention.
.pushsection .rodata.netsplit_vdso, "a"
.balign 16
.globl NETSPLIT_VDSO
.hidden NETSPLIT_VDSO
NETSPLIT_VDSO:

// The listener fills in these addresses for each program.
.Lkernel_gettime: .quad 0
.Lkernel_getres:  .quad 0
.Lkernel_getcpu:  .quad 0
.Lpage:           .quad 0
.Lslot:           .quad 0

// The offsets of the functions, in the order of `SYMBOLS`.
.quad .Lgettime - NETSPLIT_VDSO
.quad .Lgetres - NETSPLIT_VDSO
.quad .Lgetcpu - NETSPLIT_VDSO
.quad .Lgettimeofday - NETSPLIT_VDSO
.quad .Ltime - NETSPLIT_VDSO

// clock_gettime(edi: clock, rsi: timespec)
.Lgettime:
    cmp edi, {realtime}
    je .Lwall_clock
    cmp edi, {coarse}
    je .Lwall_clock
    cmp edi, {tai}
    jne .Lunshifted
    // TAI is ahead of the clock that the lease and the proof use, so that clock selects the offset.
    push rsi
    mov edi, {realtime}
    call .Lwall_clock
    mov rsi, [rsp]
    push r8
    push r8
    mov edi, {tai}
    call qword ptr [rip + .Lkernel_gettime]
    pop r8
    pop r8
    pop rsi
    test eax, eax
    jnz .Lreturn
    imul rcx, qword ptr [rsi], 1000000000
    add rcx, [rsi + 8]
    jmp .Ladd_offset
.Lunshifted:
    jmp qword ptr [rip + .Lkernel_gettime]

// Also returns the applied offset, in r8.
.Lwall_clock:
    push rsi
    call qword ptr [rip + .Lkernel_gettime]
    pop rsi
    xor r8d, r8d
    test eax, eax
    jnz .Lreturn
    imul rcx, qword ptr [rsi], 1000000000
    add rcx, [rsi + 8]
    mov rdx, [rip + .Lpage]
    cmp rcx, [rdx + {until}]
    jge .Lreturn
    mov r8, [rdx + {shift}]
    // The proof is written only every 10 ms, so that threads do not compete for its cache line.
    mov rdx, [rip + .Lslot]
    cmp r8, [rdx + {applied}]
    jne .Lprove
    lea rax, [rcx - 10000000]
    cmp rax, [rdx + {read_at}]
    jl .Ladd_offset
.Lprove:
    mov [rdx + {read_at}], rcx
    mov [rdx + {applied}], r8
.Ladd_offset:
    add rcx, r8
    // Divides by 10^9 = 2^9 * 5^9, by multiplying with 2^75 / 5^9, rounded up.
    mov rax, rcx
    shr rax, 9
    movabs rdx, 0x44b82fa09b5a53
    mul rdx
    shr rdx, 11
    mov [rsi], rdx
    imul rdx, rdx, 1000000000
    sub rcx, rdx
    mov [rsi + 8], rcx
    xor eax, eax
.Lreturn:
    ret

.Lgetres:
    jmp qword ptr [rip + .Lkernel_getres]

.Lgetcpu:
    jmp qword ptr [rip + .Lkernel_getcpu]

// gettimeofday(rdi: timeval or null, rsi: obsolete time zone or null)
.Lgettimeofday:
    test rsi, rsi
    jz .Lno_zone
    mov qword ptr [rsi], 0
.Lno_zone:
    xor eax, eax
    test rdi, rdi
    jz .Lreturn
    push rdi
    mov rsi, rdi
    mov edi, {realtime}
    call .Lwall_clock
    pop rdi
    // Divides by 1000, by multiplying with 2^38 / 1000, rounded up.
    imul rcx, qword ptr [rdi + 8], 274877907
    shr rcx, 38
    mov [rdi + 8], rcx
    ret

// time(rdi: result or null)
.Ltime:
    push rdi
    sub rsp, 16
    mov rsi, rsp
    mov edi, {coarse}
    call .Lwall_clock
    pop rax
    pop rcx
    pop rdi
    test rdi, rdi
    jz .Lreturn
    mov [rdi], rax
    ret

.org NETSPLIT_VDSO + {length}
.popsection
