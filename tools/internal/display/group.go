package display

import (
	"bytes"
	"fmt"
	"io"
)

// InGroup returns a writer that adds the field "group" to JSON objects, of which each has a line.
func InGroup(out io.Writer, group int) io.Writer {
	return &groupLines{out: out, start: fmt.Appendf(nil, `{"group":%d,`, group)}
}

type groupLines struct {
	out    io.Writer
	start  []byte // replaces the opening brace
	inLine bool
	buffer []byte
}

// Write implements io.Writer.
func (g *groupLines) Write(p []byte) (int, error) {
	g.buffer = g.buffer[:0]
	for line := range bytes.Lines(p) {
		ends := line[len(line)-1] == '\n'
		if !g.inLine && line[0] == '{' {
			g.buffer, line = append(g.buffer, g.start...), line[1:]
		}
		g.buffer, g.inLine = append(g.buffer, line...), !ends
	}
	if _, err := g.out.Write(g.buffer); err != nil {
		return 0, err
	}
	return len(p), nil
}
