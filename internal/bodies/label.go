package bodies

import (
	"strings"

	"golang.org/x/text/encoding"
)

// label is what a content type and a content encoding say.
type label struct {
	contentType, contentEncoding string

	kind           string // the content type without parameters, in lower case
	format         format
	typeName       string
	isJSON, isText bool
	isSequence     bool              // of CBOR values (RFC 8742)
	compressions   []string          // in the order in which they were applied
	charset        encoding.Encoding // nil for none, and for UTF-8
}

// labels parses each label once. A log has few.
type labels struct {
	last  *label
	known map[string]map[string]*label // by content type and encoding
	count int
}

const maxLabels = 256

func (c *labels) of(contentType, contentEncoding []byte) *label {
	if l := c.last; l != nil && l.contentType == string(contentType) && l.contentEncoding == string(contentEncoding) {
		return l
	}
	if c.last = c.known[string(contentType)][string(contentEncoding)]; c.last != nil {
		return c.last
	}
	if c.count%maxLabels == 0 {
		c.known = make(map[string]map[string]*label)
	}
	l := parseLabel(string(contentType), string(contentEncoding))
	if c.known[l.contentType] == nil {
		c.known[l.contentType] = make(map[string]*label)
	}
	c.known[l.contentType][l.contentEncoding], c.last, c.count = l, l, c.count+1
	return l
}

// parseLabel is more lenient than package mime: clients invent these types, and do not quote their parameters.
func parseLabel(contentType, contentEncoding string) *label {
	kind, parameters, _ := strings.Cut(contentType, ";")
	kind = strings.ToLower(strings.TrimSpace(kind))
	l := &label{
		contentType: contentType, contentEncoding: contentEncoding, kind: kind, isSequence: strings.HasSuffix(kind, "cbor-seq"),
		isJSON: kind == "application/json" || kind == "text/json" || strings.HasSuffix(kind, "+json"),
	}
	for word := range strings.FieldsFuncSeq(kind, func(c rune) bool { return strings.ContainsRune("/+-.", c) }) {
		switch word { // the last one counts, as in application/avro+json
		case "protobuf", "proto":
			l.format = formatProtobuf
		case "avro":
			l.format = formatAvro
		case "msgpack", "messagepack":
			l.format = formatMsgpack
		case "cbor":
			l.format = formatCBOR
		case "text", "json", "ndjson", "xml":
			l.format, l.isText = "", true
		}
	}
	// Many programs give a character set as the encoding. Spring AMQP sends both, as gzip:UTF-8.
	for name := range strings.FieldsFuncSeq(strings.ToLower(contentEncoding), func(c rune) bool { return c == ',' || c == ':' || c == ' ' }) {
		if IsCompression(name) {
			l.compressions = append(l.compressions, name)
		} else if set := charsetNamed(name); set != nil {
			l.charset = set
		}
	}
	for parameter := range strings.SplitSeq(parameters, ";") {
		name, value, _ := strings.Cut(parameter, "=")
		switch value = strings.Trim(value, `" `); strings.ToLower(strings.TrimSpace(name)) {
		case "proto", "messagetype", "type", "schema":
			l.typeName = value
		case "charset":
			if set := charsetNamed(strings.ToLower(value)); set != nil {
				l.charset = set
			}
		}
	}
	return l
}

// changesNothing reports whether the label asks for no decoding.
func (l *label) changesNothing() bool {
	return l.format == "" && l.compressions == nil && l.charset == nil
}
