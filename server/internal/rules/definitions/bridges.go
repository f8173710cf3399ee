package definitions

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// Bridge is a defined shovel, federation upstream or set of upstreams. It is valid. [Bridge.In] gives the parameter its owner.
type Bridge struct {
	Where
	access.VHostParameter
	// URIs are those in the value.
	URIs []spec.URI

	owner owner
}

// In returns the parameter as it is to be set in a state, and whether that would change it. A parameter whose value stays keeps its owner,
// unless the file names one.
func (b *Bridge) In(s *access.State) (p access.VHostParameter, changes bool) {
	p = b.VHostParameter
	present, exists := s.VHostParameter(p.VHost, p.Component, p.Name)
	p.Owner = b.owner.in(s)
	return p, !exists || present.Value != p.Value || b.owner.isNamed() && p.Owner != present.Owner
}

// readBridge reads a parameter of one of package spec's components.
func (d *Definitions) readBridge(item *record, value place, p access.VHostParameter) {
	p.Value = value.canonicalJSON(p.Component != spec.UpstreamSetComponent)
	b := Bridge{Where: item.where(), VHostParameter: p, owner: readOwner(item)}
	var err error
	if b.URIs, err = spec.Check(p.Component, p.VHost, p.Name, p.Value); err == nil {
		_, err = new(access.State).With(access.SetVHostParameter{Parameter: p})
		err = errors.Unwrap(err)
	}
	if err != nil {
		value.fault("%s %.255q: %s", p.Component, p.Name, err)
		return
	}
	d.Bridges = append(d.Bridges, b)
}

// canonicalJSON returns the value with its keys in order, as the API stores it. An object may be written as a list of pairs.
func (p place) canonicalJSON(isObject bool) string {
	var v any
	if _, pairs := p.value.pairs(); pairs && isObject {
		v = p.table()
	} else {
		decoder := json.NewDecoder(strings.NewReader(p.json()))
		decoder.UseNumber()
		_ = decoder.Decode(&v) // the document was scanned
	}
	text, _ := json.Marshal(v) // it came from JSON
	return string(text)
}
