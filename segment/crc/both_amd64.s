#include "textflag.h"

// FOLD moves register R forward by one block with the factors in F, and adds the bytes at that place. It overwrites T.
#define FOLD(at, R, F, T) \
	VPCLMULQDQ $0x00, F, R, T \
	VPCLMULQDQ $0x11, F, R, R \
	VPXOR      at(SI), T, T   \
	VPXOR      T, R, R

// func fold(rest *[128]byte, p []byte, factors *[2]uint64)
TEXT ·fold(SB), NOSPLIT, $0-40
	MOVQ    rest+0(FP), DI
	MOVQ    p_base+8(FP), SI
	MOVQ    p_len+16(FP), CX
	MOVQ    factors+32(FP), AX
	ADDQ    SI, CX
	VMOVDQU (AX), X8
	VMOVDQU 0(SI), X0
	VMOVDQU 16(SI), X1
	VMOVDQU 32(SI), X2
	VMOVDQU 48(SI), X3
	VMOVDQU 64(SI), X4
	VMOVDQU 80(SI), X5
	VMOVDQU 96(SI), X6
	VMOVDQU 112(SI), X7
	ADDQ    $128, SI

next:
	// The processor's own prefetch stops at the end of each page. These instructions never fault.
	PREFETCHT1 4096(SI)
	PREFETCHT1 4160(SI)
	FOLD(0, X0, X8, X9)
	FOLD(16, X1, X8, X9)
	FOLD(32, X2, X8, X9)
	FOLD(48, X3, X8, X9)
	FOLD(64, X4, X8, X9)
	FOLD(80, X5, X8, X9)
	FOLD(96, X6, X8, X9)
	FOLD(112, X7, X8, X9)
	ADDQ $128, SI
	CMPQ SI, CX
	JB   next

	VMOVDQU X0, 0(DI)
	VMOVDQU X1, 16(DI)
	VMOVDQU X2, 32(DI)
	VMOVDQU X3, 48(DI)
	VMOVDQU X4, 64(DI)
	VMOVDQU X5, 80(DI)
	VMOVDQU X6, 96(DI)
	VMOVDQU X7, 112(DI)
	RET

// func foldWide(rest *[128]byte, p []byte, factors *[2]uint64)
TEXT ·foldWide(SB), NOSPLIT, $0-40
	MOVQ           rest+0(FP), DI
	MOVQ           p_base+8(FP), SI
	MOVQ           p_len+16(FP), CX
	MOVQ           factors+32(FP), AX
	ADDQ           SI, CX
	VBROADCASTI128 (AX), Y8
	VMOVDQU        0(SI), Y0
	VMOVDQU        32(SI), Y1
	VMOVDQU        64(SI), Y2
	VMOVDQU        96(SI), Y3
	ADDQ           $128, SI

next:
	PREFETCHT1 4096(SI)
	PREFETCHT1 4160(SI)
	FOLD(0, Y0, Y8, Y9)
	FOLD(32, Y1, Y8, Y9)
	FOLD(64, Y2, Y8, Y9)
	FOLD(96, Y3, Y8, Y9)
	ADDQ $128, SI
	CMPQ SI, CX
	JB   next

	VMOVDQU Y0, 0(DI)
	VMOVDQU Y1, 32(DI)
	VMOVDQU Y2, 64(DI)
	VMOVDQU Y3, 96(DI)
	VZEROUPPER
	RET

// func hasVPCLMULQDQ() bool
TEXT ·hasVPCLMULQDQ(SB), NOSPLIT, $0-1
	MOVL  $7, AX
	XORL  CX, CX
	CPUID
	BTL   $10, CX
	SETCS ret+0(FP)
	RET
