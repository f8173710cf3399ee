// Package textfile converts the contents of a text file to UTF-8, as its byte-order mark directs. Windows editors and PowerShell write
// UTF-16, or put a mark before UTF-8.
//
// It guesses nothing. Without a mark, all bytes pass through, so that the caller's parser can reject them with a position. UTF-32 and
// unmarked UTF-16 reach the parser with NUL characters, and damaged UTF-16 with U+FFFD. The package opens no files.
//
//	text := textfile.Decode(data)
//	stream := textfile.NewReader(file)
package textfile
