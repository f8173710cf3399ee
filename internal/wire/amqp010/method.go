package amqp010

import (
	"bytes"
	"fmt"
)

// Method is a control or a command: a pointer to a struct such as [QueueDeclare].
type Method interface {
	Code() Code
	fields(c *coder)
}

// Unknown is a control or command that this package does not implement. Its fields are not decoded.
type Unknown struct {
	Unimplemented Code
}

// Code implements [Method].
func (m *Unknown) Code() Code { return m.Unimplemented }

func (*Unknown) fields(*coder) {}

// Struct is the result of a command: a pointer to a struct such as [QueueQueryResult].
type Struct interface {
	structCode() Code
	fields(c *coder)
}

// beginMethod appends what precedes the packing flags: the code and, for a command, the session header.
func beginMethod(dst []byte, code Code, sync bool) []byte {
	dst = append(dst, code.Class(), code.Number())
	switch {
	case code.IsControl():
		return dst
	case sync:
		return append(dst, 1, 1)
	}
	return append(dst, 1, 0)
}

// Code returns the code of the assembly's control or command, or 0 if the segment is too short to have one.
func (a *Assembly) Code() Code {
	if len(a.Method) < 2 {
		return 0
	}
	return Code(a.Method[0])<<8 | Code(a.Method[1])
}

// packed returns the method's packing flags and fields, and the sync bit.
func (a *Assembly) packed() (b []byte, sync bool, err error) {
	c := coder{b: a.Method}
	c.take(2)
	if a.Type == SegmentCommand {
		header := c.sized(1)
		sync = len(header) > 0 && header[0]&1 != 0
	}
	return c.b, sync, c.err
}

// Decode returns the assembly's control or command, and whether a command has the sync bit. The result does not borrow from the assembly.
// A code that is not implemented, or is in the wrong type of segment, gives an *[Unknown].
func (a *Assembly) Decode() (m Method, sync bool, err error) {
	b, sync, err := a.packed()
	code := a.Code()
	if err != nil {
		return nil, false, malformed(code, err)
	}
	known, ok := methods[code]
	if !ok || code.IsControl() != (a.Type == SegmentControl) {
		return &Unknown{code}, sync, nil
	}
	m = known.make()
	c := decoder(bytes.Clone(b))
	m.fields(&c)
	if err := c.end(); err != nil {
		return nil, false, malformed(code, err)
	}
	return m, sync, nil
}

// IsTransfer reports whether the assembly is a message.transfer.
func (a *Assembly) IsTransfer() bool {
	return a.Type == SegmentCommand && a.Code() == CodeMessageTransfer
}

// DecodeTransfer decodes a message.transfer into t. It allocates only if the destination differs from the one that t had.
func (a *Assembly) DecodeTransfer(t *MessageTransfer) (sync bool, err error) {
	b, sync, err := a.packed()
	if err == nil {
		c := decoder(b)
		t.fields(&c)
		err = c.end()
	}
	if err != nil {
		return false, malformed(CodeMessageTransfer, err)
	}
	return sync, nil
}

func malformed(code Code, err error) error { return fmt.Errorf("malformed %v: %w", code, err) }

// beginStruct appends room for a size of four bytes, the code and the packing flags.
func beginStruct(dst []byte, code Code) coder {
	return encoder(append(dst, 0, 0, 0, 0, code.Class(), code.Number()))
}

func appendStruct(dst []byte, s Struct) []byte {
	c := beginStruct(dst, s.structCode())
	s.fields(&c)
	return endSize32(c.finish(), len(dst))
}

// decodeStruct decodes the bytes that follow a struct's size. A struct of size 0 is absent.
func decodeStruct(b []byte) (Struct, error) {
	if len(b) == 0 {
		return nil, nil
	}
	if len(b) < 2 {
		return nil, errTruncated
	}
	newStruct, ok := structs[Code(readUint(b[:2]))]
	if !ok {
		return nil, errStructType
	}
	s, c := newStruct(), decoder(b[2:])
	s.fields(&c)
	return s, c.end()
}

// decodeXid does not use decodeStruct, so that input cannot nest structs without limit.
func decodeXid(b []byte) (x Xid, err error) {
	if len(b) == 0 {
		return x, nil
	}
	if len(b) < 2 || Code(readUint(b[:2])) != x.structCode() {
		return x, errStructType
	}
	c := decoder(b[2:])
	x.fields(&c)
	return x, c.end()
}
