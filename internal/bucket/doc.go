// Package bucket keeps named objects in an S3 bucket or in a folder. An object is written once, as a whole, and never changes.
// The package does not know what objects contain. Its only goroutines are those of HTTP connections, which close when they are idle.
//
//	b, err := bucket.Open("s3://backups/orders", bucket.Config{})
//	err = bucket.Check(ctx, b)
//	err = b.Put(ctx, "log/1", data)
//
// Stores that speak S3 differ in how a put refuses to overwrite. [Check] finds the headers that work by trying them: see dialect.go.
// A versioned bucket of SeaweedFS is listed by its versions: see versions.go.
// A request is repeated for about a second. [Patient] makes reads outlast a longer outage.
//
// In a folder, an object is the file of the same name. It is written and synced under a hidden name, and then gets its own in one step
// that fails if the name is taken. So a crash leaves at most a hidden file, which a later Put removes.
//
// # What S3 promises
//
// These facts are from Amazon's documentation: the API reference for each operation, and the user guide's pages "Listing object keys" and
// "Amazon S3 data consistency model". s3_promises_test.go imitates them. None was tried against Amazon itself.
//
//   - Order. A listing is in UTF-8 binary order (user guide), except in a directory bucket (ListObjectsV2). [Open] refuses such a bucket
//     by its name, and List fails at the first name that is out of order.
//   - Pages. A reply has "some or all (up to 1,000)" of the names, and start-after begins behind a key (ListObjectsV2). So only the
//     reply's flag ends a listing, never a short or empty page. Pages are separate requests, and may miss an object that is put meanwhile.
//   - Consistency. A get or a listing that begins after a put or a deletion has succeeded shows its effect (user guide).
//     A store that lags is not supported: its listing could hide a new line from a broker that deletes.
//   - A missing object. A get answers 404 only if the keys have s3:ListBucket, and otherwise 403 (GetObject). [ErrNotFound] needs both a
//     404 and a listing without the name, so a lack of rights never looks like a missing object.
//   - Conditional puts. With If-None-Match, a taken name gives 412. A concurrent request gives 409, and the put should be repeated (PutObject).
//   - Deleting a missing object counts as a success (DeleteObjects). Delete also accepts a 404.
//   - Archives. A get from the classes Glacier Flexible Retrieval and Deep Archive, or from Intelligent-Tiering's two archive tiers,
//     gives InvalidObjectState until the object is restored (GetObject). That is an error of its own, and never [ErrNotFound].
//     A listing shows the first two by their storage class (ListObjectsV2), but not the tiers.
package bucket
