// Package lossless keeps the parts of a message that its JSON form loses, so that 'millrace log import' can publish the same message again.
// 'log cat' and 'queue download' print them in base64, as the fields exact_properties and exact_body. Most messages need none.
//
// exact_properties is one byte of record flags, followed by a content header. That has only the headers whose type or value JSON would
// change. It is the whole header for a message in the stored form of another protocol. Both lack the texts that the line shows as headers.
// exact_body is the stored body. exact_numbers says how to undo the rounding of a JSON body's long numbers.
//
// The package keeps no state and does no I/O.
//
//	kept := lossless.AppendProperties(nil, &header, record.Flags())
//	header, flags, err := lossless.ParseProperties(kept)
package lossless
