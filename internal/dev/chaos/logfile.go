package main

import (
	"fmt"
	"os"
	"sync"
	"time"
)

// maxLogSize is the size at which a log file replaces its predecessor, NAME.1.
const maxLogSize = 8 << 20

// logFile is a text log of bounded size. Any goroutine may use it. It ignores write errors: the checks do not depend on it.
type logFile struct {
	path string

	mu   sync.Mutex
	file *os.File
	size int
}

func (l *logFile) add(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.size > maxLogSize {
		l.file.Close()
		_ = os.Rename(l.path, l.path+".1")
		l.file, l.size = nil, 0
	}
	if l.file == nil {
		l.file, _ = os.Create(l.path)
	}
	n, _ := l.file.WriteString(line + "\n")
	l.size += n
}

// note adds a line of our own, with the machine's time.
func (l *logFile) note(format string, args ...any) {
	l.add(time.Now().Format("2006-01-02T15:04:05.000") + " chaos: " + fmt.Sprintf(format, args...))
}
