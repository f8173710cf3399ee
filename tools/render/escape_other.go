//go:build !amd64

package render

func escapeWords(_, _ []byte) (written, read int) { return 0, 0 }
