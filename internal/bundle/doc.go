// Package bundle encodes the record that holds many messages for one stream. Its body has the entries as the stream protocol delivers
// them, so a delivery needs no copy. docs/spec/format.md has the layout.
//
//	for len(entries) > 0 {
//		n, size := builder.Describe(user, reference, entries)
//		// append a publish with builder.Description and the Data of entries[:n]
//		entries = entries[n:]
//	}
//
// The package does not decode messages: message.Unbundler does. It starts no goroutines.
package bundle
