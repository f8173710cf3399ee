package settings

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"
)

// Machine gives access to what a file may refer to.
type Machine struct {
	Variable func(name string) (value string, ok bool) // like os.LookupEnv
	Memory   func() uint64                             // bytes that the process may use
	// Clustered says that a flag or a variable names the peers of a cluster.
	Clustered bool
	// Read returns a file, or its first MaxFile+1 bytes. Glob returns the regular files that match a pattern, sorted. Without these
	// two, a file cannot refer to others.
	Read func(name string) ([]byte, error)
	Glob func(pattern string) ([]string, error)
}

// FromFiles is FromFile for several files that form one configuration. Later files override earlier ones.
func FromFiles(names []string, flags *pflag.FlagSet, on Machine) (given []Setting, notes []string, err error) {
	d := loader{on: on}
	for _, name := range names {
		if err := d.read(name); err != nil {
			return nil, nil, err
		}
	}
	return interpret(&d, flags)
}

func interpret(d *loader, flags *pflag.FlagSet) (given []Setting, notes []string, err error) {
	d.dropRepeated()
	substitute(d.lines, d.on)
	lines := withoutAuthCache(d.lines)
	r := reading{file: file{lines, d.on.Memory, d.on.Clustered}, flags: flags, notes: d.notes, set: make(map[string]Setting)}
	for _, l := range lines {
		if err := r.take(l); err != nil {
			r.faults = append(r.faults, at(l.place(), l.key, err))
		}
	}
	return append(r.singleStackPorts(), r.given...), append(r.notes, r.ignoredNotes()...), joinFaults(r.faults)
}

// reading is the result of the lines so far.
type reading struct {
	file  file
	flags *pflag.FlagSet

	given   []Setting
	set     map[string]Setting // the last of each flag
	notes   []string
	ignored []ignoredLine
	faults  []error
}

// ignoredLine is a setting that has no effect here.
type ignoredLine struct {
	line
	why string
}

func (r *reading) note(l line, format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf("%v: %s %s", l.place(), l.key, fmt.Sprintf(format, args...)))
}

func (r *reading) take(l line) error {
	if l.key == "" {
		return l.err
	}
	flag, value, err := translate(l, r.file, r.flags)
	if why, ok := errors.AsType[ignore](err); ok {
		r.ignore(l, string(why))
		return nil
	}
	if w, ok := errors.AsType[warning](err); ok {
		l.warning, err = string(w), nil
	}
	switch {
	case err != nil:
		return err
	case flag == "":
		why, err := checkUnsupported(l, r.file, r.flags)
		r.ignore(l, why)
		return err
	case l.warning != "":
		r.note(l, "%s", l.warning)
	}
	r.give(l, flag, value)
	if second := alsoSets[strings.ToLower(l.key)]; r.flags.Lookup(second) != nil {
		r.give(l, second, l.value)
	}
	return nil
}

// give records that a line sets a flag.
func (r *reading) give(l line, flag, value string) {
	s := Setting{flag, value, l.place()}
	if !strings.EqualFold(l.key, flag) {
		s.From.Key = l.key
	}
	if before, twice := r.set[flag]; twice && before.Value != value && before.From.File == l.file {
		r.note(l, "replaces line %d", before.From.Line)
	}
	r.set[flag], r.given = s, append(r.given, s)
}

func (r *reading) ignore(l line, why string) {
	if why != "" {
		r.ignored = append(r.ignored, ignoredLine{l, why})
	}
}

// ignoredNotes returns one note for each file and reason, since a file may list twenty ciphers.
func (r *reading) ignoredNotes() (notes []string) {
	const also = "; also ignored: "
	at := make(map[[2]string]int)
	for _, u := range r.ignored {
		i, ok := at[[2]string{u.file, u.why}]
		if !ok {
			at[[2]string{u.file, u.why}] = len(notes)
			notes = append(notes, fmt.Sprintf("%v: %s is ignored: %s", u.place(), u.key, u.why))
			continue
		}
		joint := ", "
		if !strings.Contains(notes[i], also) {
			joint = also
		}
		notes[i] += fmt.Sprintf("%s%s (line %d)", joint, u.key, u.number)
	}
	return notes
}

// asFlag respells a key as a flag: max_message_size, auth_http.timeout.
var asFlag = strings.NewReplacer("_", "-", ".", "-")

// translate finds the flag that a line sets, if any, and its value.
func translate(l line, f file, flags *pflag.FlagSet) (flag, value string, err error) {
	key := strings.ToLower(l.key)
	for _, t := range translations {
		if !matches(t.key, key) || flags.Lookup(t.flag) == nil {
			continue
		}
		if t.as == nil || l.err != nil {
			return t.flag, l.value, l.err
		}
		if value, err := t.as(l, f); !errors.Is(err, errNextRow) {
			return t.flag, value, err
		}
	}
	if name := asFlag.Replace(key); flags.Lookup(name) != nil {
		return name, l.value, l.err
	}
	return "", "", nil
}
