// Package archive reads and writes portable message archives. An archive keeps each message's content header and body
// byte for byte, along with its origin: LSN, time, virtual host, exchange, routing key and queues.
//
// docs/spec/archive.md specifies the format: a magic number, then checksummed zstd blocks. Blocks use the Protocol Buffers
// wire format, so a reader in another language takes about a page of code. A [Writer] or [Reader] needs only a stream,
// and holds one block in memory: about 1 MiB, or one large message.
//
// Concatenated archives read as one. Each archive has a head that describes it and a trailer with its totals, so
// truncation is detected as well as corruption. If the caller continues after damage, only the messages of the damaged
// block are lost. Fields and blocks from later versions are skipped unless they are marked as required.
//
//	w, err := archive.NewWriter(file, archive.Head{Source: "millrace-data", Created: now})
//	err = w.Write(&archive.Message{LSN: 17, Exchange: "orders", Key: "order.created.eu", Header: header, Body: body})
//	err = w.Close()
//
//	r, err := archive.NewReader(file)
//	for {
//		m, err := r.Next()
//		if err == io.EOF { break } // the archive was complete
//		…
//	}
//
// The package knows no log or broker, reads no clock and starts no goroutines. Writers and Readers are not safe for
// concurrent use.
package archive
