#include "textflag.h"

// FOLD moves a register forward by one block, and adds the bytes at that place.
#define FOLD(at, X) \
	VPCLMULQDQ $0x00, X8, X, X9 \
	VPCLMULQDQ $0x11, X8, X, X  \
	VPXOR      at(SI), X9, X9   \
	VPXOR      X9, X, X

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
	FOLD(0, X0)
	FOLD(16, X1)
	FOLD(32, X2)
	FOLD(48, X3)
	FOLD(64, X4)
	FOLD(80, X5)
	FOLD(96, X6)
	FOLD(112, X7)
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
