package amqp1

import "encoding/binary"

// A plain transfer has a handle, a delivery id, a tag and a message format, and at most says whether it is settled and whether more
// follows. Nearly all transfers are plain, so they bypass the general code for composite types, which is slower.

// decodePlain decodes the fields of a plain transfer. It returns false for any other list, valid or not.
func (t *Transfer) decodePlain(list Value) bool {
	var count int
	var b []byte
	switch {
	case len(list) > 3 && list[0] == typeList8:
		count, b = int(list[2]), list[3:]
	case len(list) > 9 && list[0] == typeList32:
		count, b = int(min(binary.BigEndian.Uint32(list[5:]), 255)), list[9:]
	}
	handle, b := cutUint(b)
	id, b := cutUint(b)
	if len(b) < 2 || b[0] != typeBinary8 || b[1] > maxTagSize || len(b) < 2+int(b[1]) {
		return false
	}
	end := 2 + int(b[1])
	tag := b[2:end:end]
	format, b := cutUint(b[end:])
	if b == nil || len(b) != count-4 || len(b) > 7 { // each further field must be one byte
		return false
	}
	*t = Transfer{Handle: handle, DeliveryID: Some(id), DeliveryTag: tag, MessageFormat: Some(format)}
	for i, c := range b {
		switch {
		case c == typeNull || c == typeFalse && i >= 4: // resume, aborted, batchable
		case i > 1 || c != typeTrue && c != typeFalse:
			return false
		case i == 0:
			t.Settled = Some(c == typeTrue)
		default:
			t.More = c == typeTrue
		}
	}
	return true
}

// cutUint cuts a uint off b. rest is nil if b does not begin with one.
func cutUint(b []byte) (n uint32, rest []byte) {
	switch {
	case len(b) >= 1 && b[0] == typeUint0:
		return 0, b[1:]
	case len(b) >= 2 && b[0] == typeSmallUint:
		return uint32(b[1]), b[2:]
	case len(b) >= 5 && b[0] == typeUint:
		return binary.BigEndian.Uint32(b[1:]), b[5:]
	}
	return 0, nil
}

// MaxTransferSize is the most that [AppendTransfer] appends.
const MaxTransferSize = FrameHeaderSize + 25

// AppendTransfer begins a frame of at most maxSize bytes with a plain transfer, whose tag is its delivery id. left is how many bytes of the
// message remain to be sent. The caller must append the first n of them.
func AppendTransfer(dst []byte, channel uint16, handle, id uint32, settled bool, left, maxSize int) (_ []byte, n int) {
	frame := len(dst)
	dst, list := BeginCompound(AppendDescriptor(BeginFrame(dst, channel), CodeTransfer))
	dst = AppendUint(AppendUint(dst, handle), id)
	dst = binary.BigEndian.AppendUint32(append(dst, typeBinary8, 4), id)
	dst = AppendBool(append(dst, typeUint0), settled)
	n = min(left, maxSize-(len(dst)+1-frame))
	dst = AppendBool(dst, n < left)
	dst[list], dst[list+1], dst[list+2] = typeList8, byte(len(dst)-list-2), 6
	return EndFrame(dst, frame, n), n
}
