package amqp010

import (
	"encoding/binary"
	"unicode/utf8"
)

// coder encodes or decodes the fields of one struct, in the order of the calls. Encoding never writes to a field. Decoding sets every field,
// so a struct can be used again.
type coder struct {
	b        []byte // the output so far, or the rest of the input
	decoding bool
	start    int    // encoding: the offset of the packing flags
	flags    uint16 // field n is bit n
	next     uint8  // the number of the next field
	err      error  // the first fault in the input
}

// encoder appends room for the packing flags, which finish fills in.
func encoder(dst []byte) coder { return coder{b: append(dst, 0, 0), start: len(dst)} }

func (c *coder) finish() []byte {
	binary.LittleEndian.PutUint16(c.b[c.start:], c.flags)
	return c.b
}

// decoder reads the packing flags at the start of b.
func decoder(b []byte) coder {
	if len(b) < 2 {
		return coder{decoding: true, err: errTruncated}
	}
	return coder{b: b[2:], decoding: true, flags: binary.LittleEndian.Uint16(b)}
}

// end returns the first fault. Bytes may be left only if the flags announce fields that we do not know.
func (c *coder) end() error {
	if c.err == nil && len(c.b) > 0 && c.flags>>c.next == 0 {
		return errTrailing
	}
	return c.err
}

func (c *coder) fail(err error) {
	if c.err == nil {
		c.err = err
	}
}

// field moves to the next field and reports whether it is present. Encoding takes that from the argument, and decoding from the flags.
func (c *coder) field(present bool) bool {
	bit := uint16(1) << c.next
	c.next++
	if present && !c.decoding {
		c.flags |= bit
	}
	return c.flags&bit != 0
}

// take consumes n bytes. It returns nil if the input is shorter.
func (c *coder) take(n uint64) []byte {
	if n > uint64(len(c.b)) {
		c.fail(errTruncated)
		return nil
	}
	b := c.b[:n:n]
	c.b = c.b[n:]
	return b
}

// sized consumes a size of the given width, and that many bytes.
func (c *coder) sized(width int) []byte { return c.take(readUint(c.take(uint64(width)))) }

func readUint(b []byte) (n uint64) {
	for _, x := range b {
		n = n<<8 | uint64(x)
	}
	return n
}

func appendUint(dst []byte, width int, n uint64) []byte {
	for shift := 8 * (width - 1); shift >= 0; shift -= 8 {
		dst = append(dst, byte(n>>shift))
	}
	return dst
}

// appendSized appends a size of the given width and s. It cuts s, between characters, to the largest size.
func appendSized[S ~string | ~[]byte](dst []byte, width int, s S) []byte {
	if limit := uint64(1)<<(8*width) - 1; uint64(len(s)) > limit {
		n := limit
		for n > limit-utf8.UTFMax && !utf8.RuneStart(s[n]) {
			n--
		}
		s = s[:n]
	}
	return append(appendUint(dst, width, uint64(len(s))), s...)
}

// endSize32 sets the size of four bytes at start to the number of bytes after it.
func endSize32(dst []byte, start int) []byte {
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

func (c *coder) bit(p *bool) {
	if set := c.field(*p); c.decoding {
		*p = set
	}
}

type unsigned interface {
	~uint8 | ~uint16 | ~uint32 | ~uint64
}

func numberIf[T unsigned](c *coder, width int, p *T, present bool) bool {
	present = c.field(present)
	switch {
	case c.decoding && present:
		*p = T(readUint(c.take(uint64(width))))
	case c.decoding:
		*p = 0
	case present:
		c.b = appendUint(c.b, width, uint64(*p))
	}
	return present
}

// number is a number that is always sent. It reports whether the field is present.
func number[T unsigned](c *coder, width int, p *T) bool { return numberIf(c, width, p, true) }

// nonZero is a number that is omitted if it is zero.
func nonZero[T unsigned](c *coder, width int, p *T) { numberIf(c, width, p, *p != 0) }

func optional[T unsigned](c *coder, width int, p *Optional[T]) {
	if set := numberIf(c, width, &p.Value, p.Set); c.decoding {
		p.Set = set
	}
}

// content moves to the next field, which has a size of the given width. When decoding, it returns the field's bytes, or nil if the field
// is absent. When encoding, it reports whether the caller must append the field.
func (c *coder) content(width int, present bool) (b []byte, write bool) {
	present = c.field(present)
	if c.decoding && present {
		return c.sized(width), false
	}
	return nil, present
}

func (c *coder) textIf(width int, p *string, present bool) {
	b, write := c.content(width, present)
	if write {
		c.b = appendSized(c.b, width, *p)
	} else if c.decoding && *p != string(b) { // an equal string is kept, which saves the allocation
		*p = string(b)
	}
}

// text is a string that is always sent.
func (c *coder) text(width int, p *string) { c.textIf(width, p, true) }

// optionalText is a string that is omitted if it is empty.
func (c *coder) optionalText(width int, p *string) { c.textIf(width, p, *p != "") }

// bytes is omitted if it is nil.
func (c *coder) bytes(width int, p *[]byte) {
	b, write := c.content(width, *p != nil)
	if write {
		c.b = appendSized(c.b, width, *p)
	} else if c.decoding {
		*p = b
	}
}

func (c *coder) mapField(p *Map) {
	c.bytes(4, (*[]byte)(p))
	if c.decoding && len(*p) > 0 {
		c.fail(p.Check())
	}
}

func (c *coder) set(p *SequenceSet) {
	b, write := c.content(2, true)
	if write {
		c.b = p.append(c.b)
		return
	}
	var err error
	*p, err = decodeSet(b)
	c.fail(err)
}

// array is an array whose elements have the given type and Go type. It is always sent.
func array[T any](c *coder, t Type, p *[]T, encode func([]byte, T) []byte, decode func([]byte) (T, error)) {
	b, write := c.content(4, true)
	if write {
		start := len(c.b)
		c.b = appendUint(append(c.b, 0, 0, 0, 0, byte(t)), 4, uint64(len(*p)))
		for _, element := range *p {
			c.b = encode(c.b, element)
		}
		endSize32(c.b, start)
		return
	}
	*p = nil
	c.fail(Value{TypeArray, b}.walk(func(_ []byte, v Value) bool {
		element, err := decode(v.Data)
		if v.Type != t {
			err = errElementType
		}
		c.fail(err)
		*p = append(*p, element)
		return err == nil
	}))
}

func (c *coder) strings(p *[]string) {
	array(c, TypeStr16, p,
		func(dst []byte, s string) []byte { return appendSized(dst, 2, s) },
		func(b []byte) (string, error) { return string(b), nil })
}

func (c *coder) xids(p *[]Xid) {
	array(c, TypeStruct32, p, func(dst []byte, x Xid) []byte { return appendStruct(dst, &x) }, decodeXid)
}

func (c *coder) xid(p *Xid) {
	b, write := c.content(4, true)
	if write {
		c.b = appendStruct(c.b, p)
		return
	}
	var err error
	*p, err = decodeXid(b)
	c.fail(err)
}

func (c *coder) result(p *Struct) {
	b, write := c.content(4, *p != nil)
	if write {
		c.b = appendStruct(c.b, *p)
	} else if c.decoding {
		var err error
		*p, err = decodeStruct(b)
		c.fail(err)
	}
}
