package definitions

import (
	"bytes"
	"encoding/json"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// readGlobalParameters reads the global parameters, except the id that RabbitMQ gives its cluster.
func (d *Definitions) readGlobalParameters(r *record) {
	seen := make(seen)
	for item := range each(r, "global_parameters") {
		p := access.Parameter{Name: item.text("name")}
		m, ok := item.nullable("value")
		if !ok || item.repeats(seen, p.Name) || p.Name == "internal_cluster_id" && !r.document.exported {
			continue
		}
		p.Value = m.json()
		item.checkAccess(access.SetParameter{Parameter: p})
		if item.hasNoFaults() {
			d.Parameters = append(d.Parameters, Parameter{item.where(), p})
		}
	}
}

// nullable returns a required field whose value may be null.
func (r *record) nullable(name string) (place, bool) {
	for key, m := range r.members {
		if key == name {
			r.markKnown(name)
			return m, true
		}
	}
	return r.required(name)
}

// json returns the value as written in the file, without white space.
func (p place) json() string {
	var raw json.RawMessage
	var compact bytes.Buffer
	err := json.NewDecoder(bytes.NewReader(p.document.data[p.value.at:])).Decode(&raw)
	if err == nil {
		err = json.Compact(&compact, raw)
	}
	if err != nil {
		panic(err) // the document was scanned
	}
	return compact.String()
}
