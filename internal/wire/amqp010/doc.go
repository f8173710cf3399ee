// Package amqp010 encodes and decodes AMQP 0-10: frames, assemblies, controls, commands, message headers, maps and sequence sets. It follows
// the errata version of the standard, as Qpid does. It knows no semantics and runs no goroutines.
//
//	assembly, n, err := assembler.Next(input) // n is 0 until a frame is complete; assembly is nil until its last frame
//	method, sync, err := assembly.Decode()
//	output = amqp010.Framer{Channel: 1, MaxFrameSize: 65535}.Append(output, &amqp010.QueueDeclare{Queue: "q"})
//
// Each struct lists its fields once, in a method that both encodes and decodes them. An absent field decodes as its zero value. Only in a
// message's [Header] does absence differ from zero: there it is a nil slice or an unset [Optional]. Encoding cuts a string or a sequence
// set to the size that its field can hold, so callers check whatever must arrive whole.
//
// [Assembly.Decode] returns values that own their memory. [Assembly.DecodeTransfer], [Header.Decode] and [Framer.AppendTransfer] are for
// the path of every message: they do not allocate, and their byte slices borrow from the input.
//
// A [Map] stays encoded, so its order and types are preserved. No memory is allocated for a length or count until it has been compared
// with the input. Values nest at most [MaxDepth] deep.
package amqp010
