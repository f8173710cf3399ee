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

	// Two steps at once, while nothing fits. Each byte has its own pointer, since an indexed operand costs a second operation.
	LEAQ (SI)(R8*1), BX
	LEAQ (SI)(R9*1), DX
	LEAQ (SI)(R10*1), DI
	LEAQ (SI)(R11*1), R12
	LEAQ -64(CX)(R8*1), R13
	CMPQ BX, R13
	JA   step

	PCALIGN $32

twoSteps:
	VPXOR     (BX), Y0, Y5
	VPXOR     (DX), Y1, Y6
	VPXOR     (DI), Y2, Y7
	VPXOR     (R12), Y3, Y8
	VPXOR     32(BX), Y0, Y9
	VPXOR     32(DX), Y1, Y10
	VPXOR     32(DI), Y2, Y11
	VPXOR     32(R12), Y3, Y12
	VPOR      Y5, Y6, Y5
	VPOR      Y7, Y8, Y7
	VPOR      Y9, Y10, Y9
	VPOR      Y11, Y12, Y11
	VPOR      Y4, Y5, Y5
	VPOR      Y4, Y9, Y9
	VPOR      Y5, Y7, Y5
	VPOR      Y9, Y11, Y9
	VPMINUB   Y5, Y9, Y5
	VPCMPEQB  Y4, Y5, Y5
	VPMOVMSKB Y5, AX
	TESTL     AX, AX
	JNZ       rest
	ADDQ      $64, BX
	ADDQ      $64, DX
	ADDQ      $64, DI
	ADDQ      $64, R12
	CMPQ      BX, R13
	JBE       twoSteps

rest:
	MOVQ BX, SI
	SUBQ R8, SI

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
