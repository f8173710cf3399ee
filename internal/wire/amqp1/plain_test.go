package amqp1

import (
	"math"
	"math/rand/v2"
	"reflect"
	"testing"
)

func TestPlainTransfersAgreeWithTheGeneralCode(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	numbers := []uint32{0, 7, 256, math.MaxUint32}
	constructors := []byte{typeNull, typeTrue, typeFalse, typeUint0, typeSmallUint, typeBinary8, 0, 7}
	plain := 0
	for range 20_000 {
		handle, id, settled, left := numbers[r.IntN(4)], numbers[r.IntN(4)], r.IntN(2) == 0, r.IntN(1000)
		frame, n := AppendTransfer(nil, 3, handle, id, settled, left, MinMaxFrameSize)
		p, _, err := Decode(frame[FrameHeaderSize:])
		sent, _ := p.(*Transfer)
		if err != nil || sent.Handle != handle || sent.DeliveryID.Value != id || sent.Settled != Some(settled) || sent.More != (n < left) ||
			len(frame) > MaxTransferSize || int(FrameSize(frame)) != len(frame)+n || len(frame)+n != min(len(frame)+left, MinMaxFrameSize) {
			t.Fatalf("%x with %d of %d bytes is decoded as %+v, %v", frame, n, left, p, err)
		}
		list := frame[FrameHeaderSize+3:]
		for range r.IntN(7) { // further fields
			list = append(list, constructors[r.IntN(3)])
			list[1]++
			list[2]++
		}
		if r.IntN(2) == 0 {
			list[2+r.IntN(len(list)-2)] = constructors[r.IntN(len(constructors))]
		}
		var quick, general Transfer
		if !quick.decodePlain(list) {
			continue
		}
		plain++
		f := fieldsOf(CodeTransfer, list)
		general.decode(&f)
		if f.end() != nil || !reflect.DeepEqual(quick, general) {
			t.Fatalf("%x is decoded as %+v, but the general code gives %+v, %v", list, quick, general, f.end())
		}
	}
	if plain < 2000 {
		t.Errorf("only %d transfers were plain", plain)
	}
}

func TestPlainTransferWithALongTagIsRefused(t *testing.T) {
	for size, valid := range map[int]bool{maxTagSize: true, maxTagSize + 1: false} {
		sent := Transfer{DeliveryID: Some[uint32](1), DeliveryTag: make([]byte, size), MessageFormat: Some[uint32](0)}
		body, err := ParseBody(sent.Append(nil))
		if err == nil {
			err = body.Transfer(new(Transfer))
		}
		if (err == nil) != valid {
			t.Errorf("a tag of %d bytes gives the error %v", size, err)
		}
	}
}
