// Package tiering moves the old messages of streams to the target of the continuous backup, and fetches them for consumers. Package
// internal/cold has the formats, and package queue decides which messages are due.
//
//	tier := tiering.New(cfg)
//	go tier.Run(stop)
//	feed := tier.NewFeed(host, stream, consumer)
//
// A stream takes these steps. Each ends with one record, so a crash or a new leader between any two loses nothing.
//
//  1. Upload. Safe records become fragments while they are still cached. Each is read back, and then the log gets the run's new end.
//  2. Shed. Messages beyond local-bytes leave the index, as they do for retention. They must be uploaded, and a listing of the
//     broker's own target must still show them.
//  3. Expire. Retention raises the first offset of the cold part. Package offsite deletes the objects once no base backup needs them.
//
// An undo reverses the third step if a stricter policy has caused it: see undo.go.
//
// After a failed upload the stream begins a new run, because the request may still arrive. So no name in a run is ever used twice.
//
// No lock of the broker is held while a call waits for the bucket. Run has a goroutine for each stream that is
// taking a step, and one for each upload. A consumer has one while it reads the cold part, and one for each download.
package tiering
