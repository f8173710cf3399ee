#include "textflag.h"

#define FILL(value, register) MOVQ $value, AX; VMOVQ AX, register; VPBROADCASTB register, register

// func escapeWordsAVX2(dst, text *byte, words int, shuffles *[256][16]byte) (written, read int)
TEXT ·escapeWordsAVX2(SB), NOSPLIT, $0-48
	MOVQ dst+0(FP), DI
	MOVQ text+8(FP), SI
	MOVQ words+16(FP), CX
	MOVQ shuffles+24(FP), DX
	FILL(0x22, X1) // quote
	FILL(0x5c, X2) // backslash
	FILL(0x01, X3)
	FILL(0x21, X4)

	PCALIGN $32

word:
	VMOVLPS (SI), X2, X0 // eight bytes, and eight backslashes

	// Plus one, and as signed bytes, the printable ones are those from 0x21 on.
	VPADDB    X3, X0, X5
	VPCMPGTB  X5, X4, X5
	VPMOVMSKB X5, AX
	TESTL     AX, AX
	JNZ       done

	VPCMPEQB  X1, X0, X5
	VPCMPEQB  X2, X0, X6
	VPOR      X5, X6, X5
	VPMOVMSKB X5, AX
	MOVBLZX   AL, AX
	SHLL      $4, AX
	VPSHUFB   (DX)(AX*1), X0, X0
	VMOVDQU   X0, (DI)
	POPCNTL   AX, AX
	LEAQ      8(DI)(AX*1), DI
	ADDQ      $8, SI
	DECQ      CX
	JNZ       word

done:
	SUBQ dst+0(FP), DI
	SUBQ text+8(FP), SI
	MOVQ DI, written+32(FP)
	MOVQ SI, read+40(FP)
	RET
