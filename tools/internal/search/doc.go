// Package search decides whether a message contains a search term, and where. The caller reads the log.
//
//	term, err := search.Compile("order 4711", search.Options{})
//	if term.In(&publish, record.Flags()) {
//		matches := term.Matches(&publish, record.Flags())
//	}
//
// A term is a list of words, or one phrase in double quotes. A message matches if it contains every word, in any of its text
// properties, header values, routing key or body. Header names and the exchange count too, but never on their own: "tenant north" finds
// the header tenant=north, and "tenant" does not find every message with that header.
//
// Each value is searched in all its readings, as package bodies gives them, and without regard to case.
//
// Most messages do not match, so [Term.Excludes] and [Term.In] first look for the words in the raw bytes: see probe.go. In decodes headers
// only if all may be there. It does not allocate, except to decompress a body.
// There is no index of the text, because publishers would pay for it.
//
// A Term is not safe for concurrent use. The package does no I/O and starts no goroutines.
package search
