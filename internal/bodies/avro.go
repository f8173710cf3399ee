package bodies

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/avro"
)

const (
	avroContainer    = "Obj\x01"
	avroSingleObject = "\xc3\x01"
	// avroSingleObjectBytes includes the schema's fingerprint.
	avroSingleObjectBytes = len(avroSingleObject) + 8
	// confluentBytes is the size of the prefix that Confluent's serializers write: a zero and the schema's id.
	confluentBytes = 5
	// maxScale is the most digits after the point of a decimal.
	maxScale = 100
)

// avroType is a node of a schema, with its references resolved.
type avroType struct {
	*avro.SchemaNode
	parts  []*avroType  // of a record or union; an array or map has one
	scalar *avro.Schema // decodes any other type
}

// avroCompiler resolves one schema.
type avroCompiler struct {
	named   map[string]*avroType
	scalars map[string]*avro.Schema
}

// compileAvro returns the root of a schema, and its named types.
func compileAvro(s *avro.Schema) (*avroType, map[string]*avroType, error) {
	c := avroCompiler{make(map[string]*avroType), make(map[string]*avro.Schema)}
	root := s.Root()
	c.declare(root)
	t, err := c.compile(root, "")
	return t, c.named, err
}

func avroName(n *avro.SchemaNode) string {
	switch {
	case n.Type != "record" && n.Type != "error" && n.Type != "enum" && n.Type != "fixed":
		return ""
	case n.Namespace == "" || strings.Contains(n.Name, "."):
		return n.Name
	}
	return n.Namespace + "." + n.Name
}

// avroParts returns the types within a type, and whether it is of a kind that has any.
func avroParts(n *avro.SchemaNode) (parts []*avro.SchemaNode, nests bool) {
	switch {
	case n.Type == "record" || n.Type == "error":
		for i := range n.Fields {
			parts = append(parts, &n.Fields[i].Type)
		}
	case n.Type == "union":
		for i := range n.Branches {
			parts = append(parts, &n.Branches[i])
		}
	case n.Type == "array" && n.Items != nil:
		parts = append(parts, n.Items)
	case n.Type == "map" && n.Values != nil:
		parts = append(parts, n.Values)
	default:
		return nil, false
	}
	return parts, true
}

func (c *avroCompiler) declare(n *avro.SchemaNode) {
	if name := avroName(n); name != "" {
		c.named[name] = &avroType{SchemaNode: n}
	}
	parts, _ := avroParts(n)
	for _, part := range parts {
		c.declare(part)
	}
}

func (c *avroCompiler) compile(n *avro.SchemaNode, namespace string) (t *avroType, err error) {
	t = &avroType{SchemaNode: n}
	if name := avroName(n); name != "" {
		t, namespace = c.named[name], name[:strings.LastIndexByte(name, '.')+1]
		if t.SchemaNode != n {
			return nil, fmt.Errorf("%s is defined twice", name)
		}
	}
	parts, nests := avroParts(n)
	t.parts = make([]*avroType, len(parts))
	for i := 0; i < len(parts) && err == nil; i++ {
		t.parts[i], err = c.compile(parts[i], namespace)
	}
	if nests {
		return t, err
	}
	switch n.Type {
	case "null", "boolean", "int", "long", "float", "double", "bytes", "string", "enum", "fixed":
		t.scalar, err = c.scalar(n)
		return t, err
	}
	if t = cmp.Or(c.named[namespace+n.Type], c.named[strings.TrimPrefix(n.Type, ".")]); t == nil {
		return nil, fmt.Errorf("the type %q is not defined", n.Type)
	}
	return t, nil
}

func (c *avroCompiler) scalar(n *avro.SchemaNode) (_ *avro.Schema, err error) {
	bare := avro.SchemaNode{Type: n.Type}
	if avroName(n) != "" {
		bare.Name, bare.Symbols, bare.Size = "scalar", n.Symbols, n.Size
	}
	if n.OkLogicalType() && n.LogicalType != "big-decimal" && n.Scale <= maxScale { // a huge scale makes each value slow
		bare.LogicalType, bare.Precision, bare.Scale = n.LogicalType, n.Precision, n.Scale
	}
	key := fmt.Sprintln(n.Type, avroName(n), bare.LogicalType, bare.Precision, bare.Scale)
	if c.scalars[key] == nil {
		c.scalars[key], err = bare.Schema(avroNames())
	}
	return c.scalars[key], err
}

// avroNames accepts any name, since some libraries check none.
func avroNames() avro.SchemaOpt { return avro.WithLaxNames(func(string) error { return nil }) }

// avroBody writes a body with or without Confluent's prefix.
func (w *writer) avroBody(t *avroType, data []byte) error {
	if len(data) >= confluentBytes && data[0] == 0 && data[1] == 0 { // ids are far below 2^24
		start := len(w.json)
		if whole(w.avro(t, data, 0)) == nil {
			return nil
		}
		w.undo(start)
		data = data[confluentBytes:]
	}
	return whole(w.avro(t, data, 0))
}

// avro writes the first value of data.
func (w *writer) avro(t *avroType, data []byte, depth int) (rest []byte, err error) {
	if err := w.count(depth); err != nil {
		return nil, err
	}
	switch {
	case t.scalar != nil:
		return w.avroScalar(t, data)
	case t.Type == "union":
		branch, rest, err := avroLong(data)
		if err != nil || branch < 0 || branch >= int64(len(t.parts)) {
			return nil, cmp.Or(err, fmt.Errorf("a union has no branch %d", branch))
		}
		return w.avro(t.parts[branch], rest, depth) // unions cannot contain unions
	case t.Type == "array":
		w.raw("[")
		defer w.raw("]")
		return avroElements(data, func(data []byte) ([]byte, error) {
			w.next()
			return w.avro(t.parts[0], data, depth+1)
		})
	}
	w.raw("{")
	defer w.raw("}")
	if t.Type == "map" {
		return avroElements(data, func(data []byte) ([]byte, error) {
			key, rest, err := avroBytes(data)
			if err != nil || !utf8.Valid(key) {
				return nil, cmp.Or(err, errNotUTF8)
			}
			w.key(string(key))
			return w.avro(t.parts[0], rest, depth+1)
		})
	}
	for i, field := range t.parts {
		w.key(strings.ToValidUTF8(t.Fields[i].Name, "?"))
		if data, err = w.avro(field, data, depth+1); err != nil {
			return nil, inField(t.Fields[i].Name, err)
		}
	}
	return data, nil
}

// inField adds the place to a mismatch.
func inField(name string, err error) error {
	if errors.As(err, new(limitError)) {
		return err
	}
	return fmt.Errorf("%.100s: %w", name, err)
}

var errNotUTF8 = errors.New("a string is not UTF-8")

func (w *writer) avroScalar(t *avroType, data []byte) ([]byte, error) {
	var value any
	rest, err := t.scalar.Decode(data, &value)
	if err != nil {
		if errors.As(err, new(*avro.ShortBufferError)) {
			err = errTruncated
		}
		return nil, err
	}
	switch v := value.(type) {
	case string:
		if !utf8.ValidString(v) { // Avro has no field tags, so this is one of the few signs of a wrong schema
			return nil, errNotUTF8
		}
	case *big.Rat:
		return rest, w.decimal(v, t.Scale)
	case time.Duration:
		value = time.Time{}.Add(v).Format("15:04:05.999999")
	case time.Time:
		if t.LogicalType == "date" {
			value = v.Format(time.DateOnly)
		} else if strings.HasPrefix(t.LogicalType, "local-") {
			w.time(v, "")
			return rest, nil
		}
	}
	return rest, w.scalar(value)
}

// avroElements calls read for each element of an array or map, until it fails.
func avroElements(data []byte, read func([]byte) ([]byte, error)) (rest []byte, err error) {
	for n := int64(1); n != 0 && err == nil; {
		if n, data, err = avroLong(data); n < 0 { // the block's size follows
			n = -n
			_, data, err = avroLong(data)
		}
		for i := uint64(0); i < uint64(n) && err == nil; i++ {
			data, err = read(data)
		}
	}
	return data, err
}

func avroLong(data []byte) (int64, []byte, error) {
	n, size := binary.Varint(data)
	if size <= 0 {
		return 0, nil, errTruncated
	}
	return n, data[size:], nil
}

func avroBytes(data []byte) (value, rest []byte, err error) {
	n, data, err := avroLong(data)
	if err != nil || n < 0 || n > int64(len(data)) {
		return nil, nil, errTruncated
	}
	return data[:n], data[n:], nil
}
