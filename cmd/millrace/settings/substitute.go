package settings

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

var (
	reference     = regexp.MustCompile(`\$\( *([\w.-]+) *\)`)
	ownReference  = regexp.MustCompile(`\$\((\w+)\)`)
	fileReference = regexp.MustCompile(`^\$\(<(.+)\)$`)
)

// longestValue keeps references to references from filling the memory.
const longestValue = 64 << 10

// substitute replaces $(VARIABLE), $(<file) and, in RabbitMQ's keys, $(other.key). No key may occur twice in lines.
func substitute(lines []line, on Machine) {
	s := substitution{on: on, byKey: make(map[string]*line), done: make(map[*line]bool)}
	for i := range lines {
		s.byKey[lines[i].key] = &lines[i]
	}
	for i := range lines {
		s.resolve(&lines[i])
	}
}

type substitution struct {
	on    Machine
	byKey map[string]*line
	done  map[*line]bool // false while a line is being resolved
}

// resolve returns false if the line refers to itself.
func (s substitution) resolve(l *line) bool {
	if done, begun := s.done[l]; begun {
		return done
	}
	s.done[l] = false
	switch file := fileReference.FindStringSubmatch(l.value); {
	case l.err != nil || l.literal && !l.isRabbitMQ():
	case file != nil:
		l.value, l.err = s.on.readValue(beside(l.file, strings.TrimSpace(file[1])))
	default:
		l.value, l.err = s.expand(l)
	}
	s.done[l] = true
	return true
}

func (s substitution) expand(l *line) (value string, err error) {
	pattern, size := ownReference, 0
	if l.isRabbitMQ() {
		pattern = reference
	}
	value = pattern.ReplaceAllStringFunc(l.value, func(found string) string {
		name := strings.TrimSpace(found[2 : len(found)-1])
		text, ok := s.on.Variable(name)
		switch other := s.byKey[name]; {
		case other != nil && l.isRabbitMQ():
			if !s.resolve(other) {
				err = cmp.Or(err, fmt.Errorf("circular reference to %s", name))
			}
			text, err = other.value, cmp.Or(err, other.err)
		case !ok && l.literal:
			return found
		case !ok:
			err = cmp.Or(err, fmt.Errorf("environment variable %s is not set", name))
		}
		if size += len(text); size > longestValue {
			err = cmp.Or(err, fmt.Errorf("the value is longer than %d bytes", longestValue))
			return ""
		}
		return text
	})
	return value, err
}

// readValue reads a file that holds one value, such as a password.
func (m Machine) readValue(name string) (string, error) {
	if m.Read == nil {
		return "", errors.New("cannot read other files")
	}
	data, err := m.Read(name)
	if len(data) > longestValue {
		return "", fmt.Errorf("%s is longer than %d bytes", name, longestValue)
	}
	value := strings.TrimRight(string(textfile.Decode(data)), "\r\n")
	if strings.ContainsAny(value, "\x00\x1a\ufeff") || strings.Contains(value, "\ufffd") { // nobody could type such a password
		return "", fmt.Errorf("%s contains control characters or damaged text; save it as UTF-8", name)
	}
	return value, err
}
