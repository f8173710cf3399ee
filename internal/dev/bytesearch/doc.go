// Package bytesearch looks for a text in files as an auditor would: it uses no code of the product, and knows none of its formats.
//
// It sees raw bytes, file names, and whatever begins like a Zstandard or gzip frame. It does not decode Snappy, so choose a text without
// repetitions, which Snappy leaves as it is. Only tests import this package, and it starts no goroutines.
//
//	files, err := bytesearch.Files("secret4711", dataFolder, backupFolder)
package bytesearch
