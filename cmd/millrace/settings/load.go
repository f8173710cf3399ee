package settings

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// maxFiles limits the files of one configuration, includes counted.
const maxFiles = 200

// loader collects the lines of files and of the files that they include.
type loader struct {
	on    Machine
	lines []line
	notes []string
	open  []string // the chain of includes that is being read
	files int
}

// erlang matches the beginning of a rabbitmq.config or an advanced.config.
var erlang = regexp.MustCompile(`^\s*(%[^\n]*\n\s*)*\[\s*[{%\]]`)

func (d *loader) read(name string) error {
	if slices.Contains(d.open, path.Clean(name)) {
		return fmt.Errorf("%s includes itself", name)
	}
	if d.files++; d.files > maxFiles {
		return fmt.Errorf("%s: the configuration has more than %d files", name, maxFiles)
	}
	data, err := d.on.Read(name)
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	return d.add(name, data)
}

func (d *loader) add(name string, data []byte) error {
	if len(data) > MaxFile {
		return fmt.Errorf("%s: too large for a configuration file (limit %d bytes)", name, MaxFile)
	}
	if erlang.Match(data) {
		return fmt.Errorf("%s: the Erlang format of rabbitmq.config is not supported; use 'key = value' as in rabbitmq.conf", name)
	}
	d.open = append(d.open, path.Clean(name))
	defer func() { d.open = d.open[:len(d.open)-1] }()
	for _, l := range parse(name, data) {
		if l.include == "" {
			d.lines = append(d.lines, l)
		} else if err := d.include(l); err != nil {
			return err
		}
		if len(d.lines) > maxLines {
			return fmt.Errorf("%s: too many settings (limit %d)", name, maxLines)
		}
	}
	return nil
}

func (d *loader) include(l line) error {
	if d.on.Glob == nil {
		return at(l.place(), "include", errors.New("cannot read other files"))
	}
	names, err := d.on.Glob(beside(l.file, l.include))
	if err != nil {
		return at(l.place(), "include", err)
	}
	if len(names) == 0 && !strings.Contains(l.include, "*") {
		return at(l.place(), "include", fmt.Errorf("file %s not found; correct the name or remove the line", l.include))
	}
	for _, name := range names {
		if err := d.read(name); err != nil {
			return err
		}
	}
	return nil
}

// beside resolves a name relative to the folder of a file.
func beside(file, name string) string {
	if path.IsAbs(name) {
		return name
	}
	return path.Join(path.Dir(file), name)
}

// dropRepeated keeps the last line of each key, so that an overridden value need not be valid. Overriding another file is what conf.d is
// for, and gets no note.
func (d *loader) dropRepeated() {
	last := make(map[string]int)
	for i, l := range d.lines {
		last[l.key] = i
	}
	var kept []line
	for i, l := range d.lines {
		if final := d.lines[last[l.key]]; l.key == "" || last[l.key] == i {
			kept = append(kept, l)
		} else if final.file == l.file && final.value != l.value {
			d.notes = append(d.notes, fmt.Sprintf("%v: %s replaces line %d", final.place(), l.key, l.number))
		}
	}
	d.lines = kept
}
