package display

import (
	"encoding/json"
	"io"
	"slices"
)

// FirstLine adds a field to the first of some JSON objects. It serves commands without a summary line, whose readers take each line for
// a result.
type FirstLine struct {
	Out   io.Writer
	field []byte // with the opening brace
}

// Add sets the field. It must precede the first write.
func (f *FirstLine) Add(name string, value any) {
	object, _ := json.Marshal(map[string]any{name: value}) // callers pass strings and numbers
	f.field = append(object[:len(object)-1], ',')
}

// Write implements io.Writer.
func (f *FirstLine) Write(p []byte) (int, error) {
	if f.field == nil || len(p) == 0 {
		return f.Out.Write(p)
	}
	line := slices.Concat(f.field, p[1:])
	f.field = nil
	if _, err := f.Out.Write(line); err != nil {
		return 0, err
	}
	return len(p), nil
}
