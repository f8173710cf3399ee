// Package textfile converts the contents of a text file to UTF-8. Windows editors and PowerShell write UTF-16 or put a
// byte-order mark before UTF-8, and `copy a+b` ends a file with Ctrl-Z.
//
// It does not guess code pages. Their bytes pass through, so that the caller's parser can reject them with a position.
// The package opens no files.
//
//	text := textfile.Decode(data)
//	stream := textfile.NewReader(file)
package textfile
