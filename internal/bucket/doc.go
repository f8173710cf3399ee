// Package bucket keeps named objects in an S3 bucket or in a folder. An object is written once, as a whole, and never changes.
// The package does not know what objects contain. Its only goroutines are those of HTTP connections, which close when they are idle.
//
//	b, err := bucket.Open("s3://backups/orders", bucket.Config{})
//	err = bucket.Check(ctx, b)
//	err = b.Put(ctx, "log/1", data)
//
// Stores that speak S3 differ in how a put refuses to overwrite. [Check] finds the headers that work by trying them: see dialect.go.
// A request is repeated for about a second. [Patient] makes reads outlast a longer outage.
//
// In a folder, an object is the file of the same name. It is written and synced under a hidden name, and then gets its own in one step
// that fails if the name is taken. So a crash leaves at most a hidden file, which a later Put removes.
package bucket
