// Package uvarint encodes and decodes sequences of unsigned varints and length-prefixed strings, which several stored formats are made of.
//
//	data := uvarint.AppendBytes(uvarint.Append(nil, id), name)
//
//	r := uvarint.Reader{Rest: data}
//	id, name = r.Number(math.MaxUint32), r.Bytes()
//	valid := r.Complete()
//
// It knows no format, does no I/O and runs no goroutines.
package uvarint
