package definitions

import (
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// Source holds the arguments with which [ParseInto] has read a file.
type Source struct {
	Into string `json:"into,omitempty"`
	File string `json:"file"`
	Text []byte `json:"text"`
}

// Part is the share of one raft group in some definitions: the contents of its virtual hosts. It is sent between nodes as JSON.
type Part struct {
	// Next and Previous are the sources of the definitions and of their last version.
	Next     []Source `json:"next"`
	Previous []Source `json:"previous"`
	// Hosts has the virtual hosts, each with the default queue type that it will have.
	Hosts      map[string]policy.Type `json:"hosts"`
	Configured bool                   `json:"configured,omitempty"`
	Lenient    bool                   `json:"lenient,omitempty"`
	// Applied has the entries for which [Definitions.Applied] holds.
	Applied []access.Fingerprint `json:"applied,omitempty"`
	// OnlyCheck asks for the faults, and changes nothing.
	OnlyCheck bool `json:"only_check,omitempty"`
}

// Outcome is a group's answer to a [Part]. If it has faults, nothing was changed, unless the part is lenient.
type Outcome struct {
	Faults  []string `json:"faults,omitempty"`
	Skipped []string `json:"skipped,omitempty"`
	// Differing lists the queues and exchanges that exist with other properties.
	Differing []string `json:"differing,omitempty"`
	// Faulty has the entries of Faults and Differing.
	Faulty  []access.Fingerprint `json:"faulty,omitempty"`
	Changes int                  `json:"changes"`
}

// NewPart returns a part without virtual hosts. previous may be nil.
func NewPart(d, previous *Definitions) *Part {
	p := &Part{Next: d.sources, Hosts: make(map[string]policy.Type), Configured: d.Configured, Lenient: d.Lenient}
	p.Applied = slices.Collect(maps.Keys(d.applied))
	if previous != nil {
		p.Previous = previous.sources
	}
	return p
}

// Parse returns the whole definitions that the part was made from, and their last version.
func (p *Part) Parse() (d, previous *Definitions, err error) {
	if d, err = parseSources(p.Next); err != nil {
		return nil, nil, err
	}
	d.applied = make(map[access.Fingerprint]bool, len(p.Applied))
	for _, entry := range p.Applied {
		d.applied[entry] = true
	}
	previous, err = parseSources(p.Previous)
	return d, previous, err
}

func parseSources(sources []Source) (_ *Definitions, err error) {
	files := make([]*Definitions, len(sources))
	for i, s := range sources {
		if files[i], err = ParseInto(s.Into, s.File, s.Text); err != nil {
			return nil, err
		}
	}
	if len(files) == 1 {
		return files[0], nil
	}
	return Merge(files), nil
}
