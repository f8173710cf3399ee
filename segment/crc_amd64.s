#include "textflag.h"

// func fold512(state uint32, p []byte) uint32
TEXT ·fold512(SB), NOSPLIT, $0-36
	MOVL state+0(FP), AX
	MOVQ p_base+8(FP), SI
	MOVQ p_len+16(FP), CX
	LEAQ ·folds(SB), DI

	// The first 256 bytes, with the state so far. VMOVQ, since MOVQ would leave in Z4 what was above its first sixteen
	// bytes: a run of this function that ended in a fault of the memory it read has not come to VZEROUPPER.
	VMOVQ     AX, X4
	VMOVDQU64 0(SI), Z0
	VMOVDQU64 64(SI), Z1
	VMOVDQU64 128(SI), Z2
	VMOVDQU64 192(SI), Z3
	VPXORQ    Z4, Z0, Z0
	ADDQ      $256, SI
	SUBQ      $256, CX

	VBROADCASTI32X4 0(DI), Z8
	CMPQ            CX, $256
	JB              join

wide:
	VPCLMULQDQ $0x00, Z8, Z0, Z4
	VPCLMULQDQ $0x11, Z8, Z0, Z0
	VPCLMULQDQ $0x00, Z8, Z1, Z5
	VPCLMULQDQ $0x11, Z8, Z1, Z1
	VPCLMULQDQ $0x00, Z8, Z2, Z6
	VPCLMULQDQ $0x11, Z8, Z2, Z2
	VPCLMULQDQ $0x00, Z8, Z3, Z7
	VPCLMULQDQ $0x11, Z8, Z3, Z3
	VPTERNLOGQ $0x96, 0(SI), Z4, Z0
	VPTERNLOGQ $0x96, 64(SI), Z5, Z1
	VPTERNLOGQ $0x96, 128(SI), Z6, Z2
	VPTERNLOGQ $0x96, 192(SI), Z7, Z3
	ADDQ       $256, SI
	SUBQ       $256, CX
	CMPQ       CX, $256
	JAE        wide

join:
	// Four registers onto the last.
	VBROADCASTI32X4 16(DI), Z8
	VBROADCASTI32X4 32(DI), Z9
	VBROADCASTI32X4 48(DI), Z10
	VPCLMULQDQ      $0x00, Z8, Z0, Z4
	VPCLMULQDQ      $0x11, Z8, Z0, Z0
	VPCLMULQDQ      $0x00, Z9, Z1, Z5
	VPCLMULQDQ      $0x11, Z9, Z1, Z1
	VPCLMULQDQ      $0x00, Z10, Z2, Z6
	VPCLMULQDQ      $0x11, Z10, Z2, Z2
	VPTERNLOGQ      $0x96, Z4, Z5, Z0
	VPTERNLOGQ      $0x96, Z6, Z1, Z2
	VPTERNLOGQ      $0x96, Z2, Z0, Z3
	CMPQ            CX, $64
	JB              quarters

narrow:
	VPCLMULQDQ $0x00, Z10, Z3, Z4
	VPCLMULQDQ $0x11, Z10, Z3, Z3
	VPTERNLOGQ $0x96, 0(SI), Z4, Z3
	ADDQ       $64, SI
	SUBQ       $64, CX
	CMPQ       CX, $64
	JAE        narrow

quarters:
	// Its four quarters onto the last.
	VMOVDQU64     64(DI), Z8
	VPCLMULQDQ    $0x00, Z8, Z3, Z4
	VPCLMULQDQ    $0x11, Z8, Z3, Z5
	VPXORQ        Z4, Z5, Z4
	VEXTRACTI32X4 $1, Z4, X5
	VEXTRACTI32X4 $2, Z4, X6
	VEXTRACTI32X4 $3, Z3, X7
	VPTERNLOGQ    $0x96, X5, X6, X4
	VPXORQ        X7, X4, X0
	VMOVDQU64     96(DI), X8
	CMPQ          CX, $16
	JB            reduce

sixteen:
	VPCLMULQDQ $0x00, X8, X0, X4
	VPCLMULQDQ $0x11, X8, X0, X0
	VPTERNLOGQ $0x96, 0(SI), X4, X0
	ADDQ       $16, SI
	SUBQ       $16, CX
	CMPQ       CX, $16
	JAE        sixteen

reduce:
	// These sixteen bytes stand for all before, so theirs is the state.
	VMOVQ   X0, R8
	VPEXTRQ $1, X0, R9
	VZEROUPPER
	XORL    AX, AX
	CRC32Q  R8, AX
	CRC32Q  R9, AX
	CMPQ    CX, $8
	JB      bytes
	CRC32Q  0(SI), AX
	ADDQ    $8, SI
	SUBQ    $8, CX

bytes:
	TESTQ  CX, CX
	JEQ    done
	CRC32B 0(SI), AX
	INCQ   SI
	DECQ   CX
	JMP    bytes

done:
	MOVL AX, ret+32(FP)
	RET

// FOLD moves the bytes in R forward by the distance of the constants in K, and adds them to NEXT. The sum is in R.
#define FOLD(K, R, T, NEXT) \
	VPCLMULQDQ $0x00, K, R, T; \
	VPCLMULQDQ $0x11, K, R, R; \
	VPXOR      NEXT, T, T;     \
	VPXOR      T, R, R

// func fold256(state uint32, p []byte) uint32
TEXT ·fold256(SB), NOSPLIT, $0-36
	MOVL state+0(FP), AX
	MOVQ p_base+8(FP), SI
	MOVQ p_len+16(FP), CX
	LEAQ ·folds(SB), DI

	// The first 128 bytes, with the state so far.
	VMOVQ          AX, X4
	VPXOR          0(SI), Y4, Y0
	VMOVDQU        32(SI), Y1
	VMOVDQU        64(SI), Y2
	VMOVDQU        96(SI), Y3
	ADDQ           $128, SI
	SUBQ           $128, CX
	VBROADCASTI128 32(DI), Y8

wide:
	FOLD(Y8, Y0, Y4, 0(SI))
	FOLD(Y8, Y1, Y5, 32(SI))
	FOLD(Y8, Y2, Y6, 64(SI))
	FOLD(Y8, Y3, Y7, 96(SI))
	ADDQ $128, SI
	SUBQ $128, CX
	CMPQ CX, $128
	JAE  wide

	// Four registers onto two, one, and half of one.
	VBROADCASTI128 48(DI), Y8
	VBROADCASTI128 80(DI), Y9
	VMOVDQU        96(DI), X10
	FOLD(Y8, Y0, Y4, Y2)
	FOLD(Y8, Y1, Y5, Y3)
	FOLD(Y9, Y0, Y4, Y1)
	VEXTRACTI128   $1, Y0, X1
	FOLD(X10, X0, X4, X1)

	// These sixteen bytes stand for all before. The CRC instruction takes them, and the rest of up to 127 bytes.
	VMOVQ   X0, R8
	VPEXTRQ $1, X0, R9
	VZEROUPPER
	XORL    AX, AX
	CRC32Q  R8, AX
	CRC32Q  R9, AX

words:
	CMPQ   CX, $8
	JB     bytes
	CRC32Q 0(SI), AX
	ADDQ   $8, SI
	SUBQ   $8, CX
	JMP    words

bytes:
	TESTQ  CX, CX
	JEQ    done
	CRC32B 0(SI), AX
	INCQ   SI
	DECQ   CX
	JMP    bytes

done:
	MOVL AX, ret+32(FP)
	RET

// func sumWords(state uint32, p []byte) uint32
TEXT ·sumWords(SB), NOSPLIT, $0-36
	MOVL state+0(FP), AX
	MOVQ p_base+8(FP), SI
	MOVQ p_len+16(FP), CX
	SUBQ $8, CX
	JB   four

words:
	CRC32Q 0(SI), AX
	ADDQ   $8, SI
	SUBQ   $8, CX
	JAE    words

four:
	// The low three bits of CX are still those of the length.
	TESTQ  $4, CX
	JEQ    two
	CRC32L 0(SI), AX
	ADDQ   $4, SI

two:
	TESTQ  $2, CX
	JEQ    one
	CRC32W 0(SI), AX
	ADDQ   $2, SI

one:
	TESTQ  $1, CX
	JEQ    done
	CRC32B 0(SI), AX

done:
	MOVL AX, ret+32(FP)
	RET

// func sumThirds(state uint32, p *byte, words int, shiftOne, shiftTwo uint32) uint32
TEXT ·sumThirds(SB), NOSPLIT, $0-36
	MOVL state+0(FP), AX
	MOVQ p+8(FP), SI
	MOVQ words+16(FP), CX
	LEAQ (SI)(CX*8), DI
	SHLQ $3, CX
	XORL BX, BX
	XORL DX, DX

	PCALIGN $64

word:
	CRC32Q (SI), AX
	CRC32Q (SI)(CX*1), BX
	CRC32Q (SI)(CX*2), DX
	ADDQ   $8, SI
	CMPQ   SI, DI
	JB     word

	// Move the first two sums to the end, and add all three.
	MOVL      shiftTwo+28(FP), SI
	MOVL      shiftOne+24(FP), DI
	MOVQ      AX, X0
	MOVQ      SI, X1
	MOVQ      BX, X2
	MOVQ      DI, X3
	PCLMULQDQ $0, X1, X0
	PCLMULQDQ $0, X3, X2
	PXOR      X2, X0
	MOVQ      X0, BX
	XORL      AX, AX
	CRC32Q    BX, AX
	XORL      DX, AX
	MOVL      AX, ret+32(FP)
	RET
