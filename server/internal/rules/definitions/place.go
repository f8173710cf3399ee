package definitions

import (
	"fmt"
	"regexp"
	"slices"
)

// document is a file that is being read, with its findings.
type document struct {
	file string
	data []byte
	// into is the virtual host that replaces those in the file, and origin the one that a single-host export came from. Both may be empty.
	into, origin string
	exported     bool // Millrace wrote the file
	ofBroker     bool // some broker wrote it
	faults       Faults
	// notes list ignored fields that make no difference, skipped the harmless definitions that the broker will not have.
	notes, skipped Faults
}

// place is a value with its path in the file.
type place struct {
	document *document
	path     string
	value    *value
}

func (p place) where() Where { return p.whereAt(p.value.at) }

func (p place) whereAt(at int) Where { return Where{p.document, at, p.path} }

func (p place) fault(format string, args ...any) { p.document.faults.Add(p.where(), format, args...) }

func (p place) note(format string, args ...any) { p.document.notes.Add(p.where(), format, args...) }

// skip notes a definition that RabbitMQ would not apply either.
func (p place) skip(format string, args ...any) { p.document.skipped.Add(p.where(), format, args...) }

// unknown refuses an unknown name. It suggests the name that was probably meant, or else says otherwise.
func (p place) unknown(name string, known []string, otherwise string) {
	if right := closestName(name, known); right != "" {
		p.fault("unknown key %q; did you mean %q?", name, right)
	} else {
		p.fault("%s; remove it", otherwise)
	}
}

// is reports whether the value is of a kind; if not, that is a fault.
func (p place) is(want kind) bool {
	if p.value.kind == want {
		return true
	}
	p.fault("expected %s, got %s", want, p.value.kind)
	return false
}

var plainName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_-]*$`)

// member is the place of a field's value.
func (p place) member(f *field) place {
	path := f.name
	switch {
	case !plainName.MatchString(f.name):
		path = p.path + fmt.Sprintf("[%q]", f.name)
	case p.path != "":
		path = p.path + "." + f.name
	}
	return place{p.document, path, &f.value}
}

// elements yields the places of the elements of a list.
func (p place) elements(yield func(place) bool) {
	if !p.is(list) {
		return
	}
	for i := range p.value.list {
		if !yield(place{p.document, fmt.Sprintf("%s[%d]", p.path, i), &p.value.list[i]}) {
			return
		}
	}
}

// members yields the names and places of the fields of an object. A list of pairs counts as an object, because some
// versions of RabbitMQ export objects that way, especially empty ones.
func (p place) members(yield func(string, place) bool) {
	fields, ok := p.value.pairs()
	if !ok {
		if !p.is(object) {
			return
		}
		fields = p.value.fields
	}
	looked := p.value.looked
	p.value.looked = true
	seen := make(map[string]bool)
	for i := range fields {
		f := &fields[i]
		m := p.member(f)
		if seen[f.name] {
			if !looked {
				m.document.faults.Add(m.whereAt(f.at), "duplicate key")
			}
			continue
		}
		seen[f.name] = true
		if !yield(f.name, m) {
			return
		}
	}
}

// record is an object with fields of known names.
type record struct {
	place
	fields map[string]place
	names  []string // of fields, in their order, less those that were asked for
	asked  []string // names that fields can have
	before int      // how many faults the document had when this began
}

// record reads an object; null fields count as absent.
func (p place) record() *record {
	r := &record{place: p, fields: make(map[string]place), before: p.document.faults.count}
	for name, m := range p.members {
		if r.names = append(r.names, name); m.value.kind != null {
			r.fields[name] = m
		}
	}
	r.decodeExact()
	return r
}

// markKnown marks fields as known, so that they are not reported. Fields that are only marked have no effect.
func (r *record) markKnown(names ...string) {
	r.asked = append(r.asked, names...)
	r.names = slices.DeleteFunc(r.names, func(name string) bool { return slices.Contains(names, name) })
}

// comment matches the fields that stand in for the comments that JSON lacks.
var comment = regexp.MustCompile(`(?i)^([_$#/].*|comments?|description|notes?)$`)

// reportUnknown reports the fields that were not read or marked.
func (r *record) reportUnknown() {
	for _, name := range r.names {
		m, ok := r.fields[name]
		if !ok {
			continue
		}
		if closestName(name, r.asked) == "" && (r.document.ofBroker || comment.MatchString(name)) { // other versions export more fields
			m.note("unknown field ignored")
		} else {
			m.unknown(name, r.asked, "unknown field")
		}
	}
}

func (r *record) field(name string) (place, bool) {
	r.markKnown(name)
	m, ok := r.fields[name]
	return m, ok
}

// required returns a required field.
func (r *record) required(name string) (place, bool) {
	m, ok := r.field(name)
	if !ok && r.value.kind == object {
		r.fault("%q is missing", name)
	}
	return m, ok
}

// text reads a required string.
func (r *record) text(name string) string {
	if m, ok := r.required(name); ok && m.is(text) {
		return m.value.text
	}
	return ""
}

// longestName is how many bytes a name may have in AMQP.
const longestName = 255

// name reads a required string that must fit into an AMQP name.
func (r *record) name(name string) string {
	s := r.text(name)
	if len(s) > longestName {
		r.fields[name].fault("name is %d bytes long; the maximum is %d", len(s), longestName)
	}
	return s
}

// optionalText reads an optional string.
func (r *record) optionalText(name string) (string, bool) {
	if m, ok := r.field(name); ok && m.is(text) {
		return m.value.text, true
	}
	return "", false
}

// hasNoFaults reports whether nothing is wrong with the record so far.
func (r *record) hasNoFaults() bool { return r.document.faults.count == r.before }

func (r *record) flag(name string, otherwise bool) bool {
	if m, ok := r.field(name); ok && m.is(boolean) {
		return m.value.text == "true"
	}
	return otherwise
}

// flagText reads an optional flag that may be a string.
func (r *record) flagText(name string) bool {
	m, ok := r.field(name)
	return ok && (m.value.kind == boolean || m.value.kind == text) && m.value.text == "true"
}

// arguments reads an object as a field table, which is never nil. Unknown keys stay, for applications may have arguments of their own.
// But a key that looks like a misspelt known one is reported.
func (r *record) arguments(name string, known ...string) table {
	m, ok := r.field(name)
	if !ok {
		return table{}
	}
	t := m.table()
	if r.document.exported { // a client has declared these keys
		return t
	}
	for key := range t {
		if !slices.Contains(known, key) && closestName(key, known) != "" {
			for member, at := range m.members {
				if member == key && r.document.ofBroker { // it had no effect in RabbitMQ either
					at.skip("unknown key %q has no effect; did you mean %q?", key, closestName(key, known))
				} else if member == key {
					at.unknown(key, known, "")
				}
			}
		}
	}
	return t
}

func (p place) table() table {
	if p.value.exact != nil {
		return p.value.exact
	}
	t := table{}
	for name, m := range p.members {
		if len(name) > longestName {
			m.fault("key is %d bytes long; the maximum is %d", len(name), longestName)
		}
		t[name] = m.argument()
	}
	return t
}

func (p place) argument() any {
	switch p.value.kind {
	case object:
		return p.table()
	case list:
		values := []any{}
		for element := range p.elements {
			values = append(values, element.argument())
		}
		return values
	}
	v, fault := p.value.argument()
	if fault != "" {
		p.fault("%s", fault)
	}
	return v
}
