// Package offsite reads and writes a continuous backup in a bucket. It knows the names and formats of the objects, but no store: package
// ownership decides who may change them, shipper what to upload, and restorer fills a data folder.
// Its goroutines put the parts of a base, and work on fragments.
//
//	group := offsite.New(bucket, keys).Group(line, 0)
//	bases, err := group.Bases(ctx)
//	err = group.Download(ctx, bases[0], dir, nil)
//	chunks, err := group.Chunks(ctx)
//
// The log tools read a backup as a [wal.Source]. A missing object is an error.
//
// # Layout
//
// A line is one unbroken history of a broker or cluster. A base is a copy of a group's data folder, and a chunk is a run of its batches.
// Record numbers in names have 20 digits, so listings are in log order. Objects never change.
//
//	LINE/line/KEY-ID            a [Line] as JSON, once for each key that has sealed the line
//	LINE/children/MILLIS-ID     empty: line ID descends from this one, and began at this Unix time
//	LINE/erased/GROUP/NUMBER    a note: the payload of an erasure record with that number; see [Catalog.Erased]
//	LINE/holds/HASH             [cold.Needs] as JSON: see [Catalog.Hold]
//	LINE/owner/FACT             empty: see package ownership
//	LINE/GROUP/log/FIRST        a chunk; two leaders that continue at the same record collide on its name
//	LINE/GROUP/gaps/FIRST       empty: the records before FIRST may be missing
//	LINE/GROUP/files/LAST-HASH  a part of a file, first uploaded for the base that ends with record LAST
//	LINE/GROUP/bases/LAST       a [Base] as JSON, written after its parts
//	LINE/GROUP/alive/SECONDS    a [Mark] as JSON, written at this Unix time; older versions left it empty
//	cold/GROUP/LINE/RUN/NAME    a fragment of a stream: see package internal/cold
//
// HASH is the part's HMAC-SHA256 under a secret derived from the key. So names reveal no content, and a base needs only one key.
//
// # Objects
//
// Integers are little-endian.
//
//	4 bytes   "MRBK"
//	1 byte    version: 1
//	8 bytes   the key's id; zeros without encryption
//	12 bytes  a random nonce; zeros without encryption
//	n bytes   the content as an S2 block; with a key, sealed by AES-256-GCM with the fields above and the object's name as additional data
//	4 bytes   CRC-32C of the name and all the above, which tells damage from a wrong key
//
// A chunk's content is a sequence of entries. Each has 8 bytes with FileSize<<2 | Continues<<1 | Begins, and then the batch as in the log.
//
// # Sharing
//
// A base takes over the newest base's entry for a file that has not changed, and does not read that file. In a cluster it also takes the
// entries of another member's log files that have the same records: see [wal.Substitute]. Members stamp their files differently, so a
// restore restamps such a log. Nothing is shared between lines or keys.
//
// # Checking
//
// A restore of the newest record needs the line's description, the newest base, and a [Chain] of chunks from there. Listings show whether
// those still exist and have their sizes: see [Group.CheckBase], [Group.CheckChain] and [Fragments.Check]. A new leader learns what to
// expect from [Group.Survey] and [Group.Trace]. Only [Group.Verify] and a
// [FragmentVerifier] read everything.
//
// # Cleaning
//
// [Group.Clean] needs no lock. It deletes a base's list before its parts and chunks, so a crash leaves only orphans, which the next run
// finds. It keeps the newest base and all parts uploaded for later ones. A new base shares only those parts, so a former leader that
// cleans with an outdated listing does not harm it.
//
// Fragments are often the only copy of their messages, and outlive their line. [Catalog.CleanFragments] asks the bases and holds of all lines.
package offsite
