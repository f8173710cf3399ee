// Package wholefile writes a command's output file atomically. It writes a temporary file in the same folder, syncs it
// and renames it, so readers see either the old file or the complete new one.
//
// Only the owner can read the file, whatever the umask or the mode of a file that it replaces. The package is not used
// for the broker's own files, and starts no goroutines.
//
//	err := wholefile.Write("orders.mra", func(out io.Writer) error { … })
package wholefile
