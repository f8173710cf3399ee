package render

import "golang.org/x/sys/cpu"

// shuffles has a shuffle for each set of bytes, among eight, that need a backslash. Its source is those eight, followed by backslashes.
var shuffles = func() (all [256][16]byte) {
	for set := range all {
		shuffle := all[set][:0]
		for i := range byte(8) {
			if set>>i&1 != 0 {
				shuffle = append(shuffle, 8)
			}
			shuffle = append(shuffle, i)
		}
	}
	return all
}()

// escapeWords escapes the start of text eight bytes at a time, while all eight are printable ASCII. dst is twice as long as text.
func escapeWords(dst, text []byte) (written, read int) {
	if len(text) < 8 || !cpu.X86.HasAVX2 {
		return 0, 0
	}
	return escapeWordsAVX2(&dst[0], &text[0], len(text)/8, &shuffles)
}

//go:noescape
func escapeWordsAVX2(dst, text *byte, words int, shuffles *[256][16]byte) (written, read int)
