package bodies

import (
	"errors"

	"github.com/tinylib/msgp/msgp"
)

// msgpack writes the first value of data.
func (w *writer) msgpack(data []byte, depth int) (rest []byte, err error) {
	if err := w.count(depth); err != nil {
		return nil, err
	}
	switch msgp.NextType(data) {
	case msgp.ArrayType:
		rest, err = w.msgpackArray(data, depth)
	case msgp.MapType:
		rest, err = w.msgpackMap(data, depth)
	case msgp.ExtensionType, msgp.TimeType, msgp.Complex64Type, msgp.Complex128Type:
		rest, err = w.msgpackExtension(data)
	default:
		var value any
		if value, rest, err = msgp.ReadIntfBytes(data); err == nil {
			err = w.scalar(value)
		}
	}
	if errors.Is(err, msgp.ErrShortBytes) {
		err = errTruncated
	}
	return rest, err
}

func (w *writer) msgpackArray(data []byte, depth int) ([]byte, error) {
	n, data, err := msgp.ReadArrayHeaderBytes(data)
	w.raw("[")
	for ; n > 0 && err == nil; n-- {
		w.next()
		data, err = w.msgpack(data, depth+1)
	}
	w.raw("]")
	return data, err
}

func (w *writer) msgpackMap(data []byte, depth int) ([]byte, error) {
	n, data, err := msgp.ReadMapHeaderBytes(data)
	w.raw("{")
	for ; n > 0 && err == nil; n-- {
		w.next()
		start := len(w.json)
		if kind := msgp.NextType(data); kind == msgp.StrType || kind == msgp.BinType {
			var key []byte
			key, data, err = msgp.ReadMapKeyZC(data)
			w.text(string(key))
		} else {
			data, err = w.msgpack(data, depth+1)
		}
		if err == nil {
			w.endKey(start)
			data, err = w.msgpack(data, depth+1)
		}
	}
	w.raw("}")
	return data, err
}

// msgpackExtension knows only the standard's timestamp. The library gives the types 3 to 5 meanings that other libraries do not share.
func (w *writer) msgpackExtension(data []byte) ([]byte, error) {
	extension := msgp.RawExtension{Type: msgp.MsgTimeExtension}
	_, err := msgp.ReadExtensionBytes(data, &extension)
	other, isOther := errors.AsType[msgp.ExtensionTypeError](err)
	if !isOther {
		t, rest, err := msgp.ReadTimeBytes(data)
		w.time(t, "Z")
		return rest, err
	}
	extension.Type = other.Got
	rest, err := msgp.ReadExtensionBytes(data, &extension)
	w.raw(`{"extension":`)
	w.int(int64(extension.Type))
	w.key("value")
	w.bytes(extension.Data)
	w.raw("}")
	return rest, err
}
