// Package erasure removes erased messages from records.
//
// The log applies a [Set] to every record that it reads, from the moment of an erasure, and again when it rewrites a file. So readers see
// the same record before and after the rewrite. A [Packed] set is what the log keeps of finished erasures. The package opens no files
// and starts no goroutines.
//
//	set := (*erasure.Set)(nil).With(listed)
//	record, changed := set.Apply(record)
package erasure
