package bodies

import (
	"cmp"
	"encoding/json"

	"github.com/twmb/avro"
	"google.golang.org/protobuf/types/descriptorpb"
)

// Bodies and requests bring schemas too, so a short schema must not be expensive to parse.
const (
	// maxName bounds a name with its namespace, which the libraries copy for each field or type within.
	maxName = 512
	// maxExpanded bounds a request's Avro schemas in bytes, once each includes the types that it uses from the others.
	maxExpanded = 2 * maxUnpacked
)

var errLongName = limitError{"bytes in a name", maxName}

// plainAvro checks a schema's names and depth, and removes the attributes that decoding does not need. Defaults can refer to each other,
// and real schemas often have invalid ones.
func plainAvro(text []byte) (string, error) {
	var schema any
	if err := json.Unmarshal(text, &schema); err != nil {
		return "", err
	}
	if err := trimAvro(schema, 0); err != nil {
		return "", err
	}
	text, err := json.Marshal(schema)
	return string(text), err
}

func trimAvro(value any, depth int) (err error) {
	if depth > 4*maxDepth { // a record, its fields, a field and a union
		return limitError{"levels of nesting", maxDepth}
	}
	switch v := value.(type) {
	case string:
		if len(v) > maxName {
			return errLongName
		}
	case []any:
		for _, element := range v {
			err = cmp.Or(err, trimAvro(element, depth+1))
		}
	case map[string]any:
		for key, attribute := range v {
			switch key {
			case "type", "name", "namespace", "fields", "items", "values", "symbols", "size", "logicalType", "precision", "scale":
				err = cmp.Or(err, trimAvro(attribute, depth+1))
			default:
				delete(v, key)
			}
		}
		if v["logicalType"] == nil || err == nil && !hasValidLogicalType(v) { // the specification says to ignore an invalid one
			delete(v, "logicalType")
			delete(v, "precision")
			delete(v, "scale")
		}
	}
	return err
}

// hasValidLogicalType asks the library, which refuses a whole schema for one invalid logical type.
func hasValidLogicalType(schema map[string]any) bool {
	if _, simple := schema["type"].(string); !simple || schema["fields"] != nil || schema["items"] != nil || schema["values"] != nil {
		return false
	}
	text, _ := json.Marshal(schema) // it was JSON before
	_, err := avro.Parse(string(text), avroNames())
	return err == nil
}

// checkNames takes the messages within a name of some bytes.
func checkNames(outer int, messages []*descriptorpb.DescriptorProto) (err error) {
	if outer > maxName {
		return errLongName
	}
	for _, m := range messages {
		err = cmp.Or(err, checkNames(outer+1+len(m.GetName()), m.NestedType))
	}
	return err
}
