package definitions

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// readGlobalParameters reads what operators keep in a broker. Names with "internal" are the other broker's own.
func (d *Definitions) readGlobalParameters(r *record) {
	seen := make(seen)
	for item := range each(r, "global_parameters") {
		p := access.Parameter{Name: item.text("name")}
		m, ok := item.required("value")
		if !ok || item.repeats(seen, p.Name) || strings.HasPrefix(p.Name, "internal") {
			continue
		}
		p.Value = m.json()
		if item.checkAccess(access.SetParameter{Parameter: p}); item.hasNoFaults() {
			d.Parameters = append(d.Parameters, Parameter{item.where(), p})
		}
	}
}

// json returns the value as it stands in the file, but for spaces.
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
