// Package lookup keeps a small filter for each sealed log file. A filter says which parts of its file may have a message with a given id,
// or a record that concerns a given message. It never gives an answer itself: the caller reads those parts, so a false positive only costs
// time. The package runs no goroutines.
//
//	err := lookup.FolderOf(data).Build(ctx, file)
//	…
//	if f := lookup.FolderOf(data).Open(file); f != nil {
//		part, ok := f.Next(&lookup.Query{Keys: id.Keys()}, file.Base)
//	}
//
// A part is a run of whole batches, of about 128 KiB. Each fact about a record is hashed into a [Key], combined with the number of its part,
// and stored in a binary fuse filter. The sorted keys are cut into shards with a checksum each, so a look-up reads about 20 KB of a filter.
// docs/spec/filters.md has the layout.
//
// Filters are derived data, and are never synced. One that is missing, torn, damaged or made for another file makes the caller read the
// whole file. If 'millrace log explain' comes to need another record, add a key for it in records.go and change the version in magic.
//
// # Design notes
//
//   - Fingerprints have 16 bits. With 8, every look-up would read 0.4% of the log in vain.
//   - A range of settled records for each file would be smaller than keys. But retries and schedules mix old and new acks, and the range
//     would then cover every message that is stuck.
package lookup
