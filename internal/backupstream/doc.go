// Package backupstream carries a backup from a broker to 'millrace backup'.
//
// The stream is a tar archive of the files of a data folder. Its last entry is a [Summary] in JSON, with a checksum of all names and
// contents. A tar archive that is cut between two files looks complete, so only that entry ends a stream. The package starts no goroutines.
package backupstream
