package proc

import (
	"bytes"
	"io"
	"strings"
	"sync"
)

// Buffer collects the output of a process. It is safe for concurrent use.
type Buffer struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.Write(p)
}

func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.String()
}

// EachLine returns a writer that calls handle for each complete line, without its newline.
func EachLine(handle func(line string)) io.Writer { return &lineWriter{handle: handle} }

type lineWriter struct {
	handle  func(string)
	partial string
}

func (w *lineWriter) Write(p []byte) (int, error) {
	lines := strings.Split(w.partial+string(p), "\n")
	w.partial = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		w.handle(line)
	}
	return len(p), nil
}
