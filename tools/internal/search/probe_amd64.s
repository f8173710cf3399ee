#include "textflag.h"

// func indexAVX2(text *byte, starts int, offsets *[4]int, values *[4]byte) int
TEXT ·indexAVX2(SB), NOSPLIT, $0-40
	MOVQ text+0(FP), SI
	MOVQ starts+8(FP), CX
	MOVQ offsets+16(FP), AX
	MOVQ values+24(FP), BX
	MOVQ 0(AX), R8
	MOVQ 8(AX), R9
	MOVQ 16(AX), R10
	MOVQ 24(AX), R11
	LEAQ -32(SI)(CX*1), CX  // where the last step begins

	VPBROADCASTB 0(BX), Y0
	VPBROADCASTB 1(BX), Y1
	VPBROADCASTB 2(BX), Y2
	VPBROADCASTB 3(BX), Y3
	MOVQ         $0x20, AX  // caseBit
	VMOVQ        AX, X4
	VPBROADCASTB X4, Y4

	PCALIGN $32

step:
	// A place fits if its four differences have no bit but caseBit.
	VPXOR     (SI)(R8*1), Y0, Y5
	VPXOR     (SI)(R9*1), Y1, Y6
	VPXOR     (SI)(R10*1), Y2, Y7
	VPXOR     (SI)(R11*1), Y3, Y8
	VPOR      Y5, Y6, Y5
	VPOR      Y7, Y8, Y7
	VPOR      Y4, Y5, Y5
	VPOR      Y5, Y7, Y5
	VPCMPEQB  Y4, Y5, Y5
	VPMOVMSKB Y5, AX
	TESTL     AX, AX
	JNZ       found
	ADDQ      $32, SI
	CMPQ      SI, CX
	JBE       step

	// The last step overlaps the one before.
	LEAQ -32(SI), AX
	MOVQ CX, SI
	CMPQ AX, CX
	JB   step
	VZEROUPPER
	MOVQ $-1, ret+32(FP)
	RET

found:
	BSFL AX, AX
	SUBQ text+0(FP), SI
	ADDQ SI, AX
	VZEROUPPER
	MOVQ AX, ret+32(FP)
	RET
