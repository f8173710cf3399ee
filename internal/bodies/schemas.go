package bodies

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/avro"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	// A descriptor set that was made without --include_imports lacks these.
	_ "google.golang.org/protobuf/types/known/anypb"
	_ "google.golang.org/protobuf/types/known/durationpb"
	_ "google.golang.org/protobuf/types/known/timestamppb"
	_ "google.golang.org/protobuf/types/known/wrapperspb"
)

// Schemas are the Protobuf and Avro types of some files.
type Schemas struct {
	types        map[string][]*messageType // by full name, and by its last part
	roots        map[format][]*messageType // those that no other type contains
	fingerprints map[string]*avroType
	fault        string // added to a note if a file was skipped
}

// messageType is a type that a body can have.
type messageType struct {
	name       string
	format     format
	descriptor protoreflect.MessageDescriptor                  // nil for Avro
	beside     map[protoreflect.MessageDescriptor]*messageType // the types of the same descriptor set
	write      func(w *writer, body []byte) error
}

// named takes a full name, its last part, or a type URL.
func (s *Schemas) named(name string) []*messageType {
	return s.types[strings.TrimPrefix(name[strings.LastIndexByte(name, '/')+1:], ".")]
}

func (s *Schemas) add(t *messageType, isRoot bool) {
	s.types[t.name] = append(s.types[t.name], t)
	if i := strings.LastIndexByte(t.name, '.') + 1; i > 0 {
		s.types[t.name[i:]] = append(s.types[t.name[i:]], t)
	}
	if isRoot {
		s.roots[t.format] = append(s.roots[t.format], t)
	}
}

// schemaFile is an Avro schema or a descriptor set, without comments and white space.
type schemaFile struct {
	name string
	data []byte
}

func newSchemaFile(name string, data []byte) (schemaFile, error) {
	var compact bytes.Buffer
	notJSON := json.Compact(&compact, bytes.TrimPrefix(data, []byte("\uFEFF")))
	if notJSON == nil {
		return schemaFile{name, compact.Bytes()}, nil
	}
	var set descriptorpb.FileDescriptorSet
	if proto.Unmarshal(data, &set) != nil || len(set.File) == 0 {
		if strings.HasSuffix(name, ".avsc") || hasPrefix(data, "{") {
			return schemaFile{}, fmt.Errorf("%s is not valid JSON: %w", name, notJSON)
		}
		return schemaFile{}, fmt.Errorf("%s is neither an Avro schema nor a Protobuf descriptor set; 'protoc --include_imports -o FILE.desc FILE.proto' makes one", name)
	}
	for _, file := range set.File {
		file.SourceCodeInfo = nil
	}
	data, err := proto.Marshal(&set)
	return schemaFile{name, data}, err
}

// maxRounds is the longest chain of Avro files that use each other's types.
const maxRounds = 8

// parseSchemas returns the types of the sound files, and the error of the first other one. room is as maxExpanded.
func parseSchemas(files []schemaFile, room int) (s *Schemas, first error) {
	s = &Schemas{types: map[string][]*messageType{}, roots: map[format][]*messageType{}, fingerprints: map[string]*avroType{}}
	var earlier avro.SchemaCache
	files = slices.Clone(files)
	for round, before := 0, 0; len(files) != before && round < maxRounds; round++ {
		before, first = len(files), nil
		files = slices.DeleteFunc(files, func(f schemaFile) bool {
			var err error
			if json.Valid(f.data) {
				err = s.addAvro(f.data, &earlier, &room)
			} else {
				err = s.addProtobuf(f.data)
			}
			if err != nil && first == nil {
				first = fmt.Errorf("%s: %w", f.name, err)
			}
			return err == nil
		})
	}
	return s, first
}

func (s *Schemas) addAvro(data []byte, earlier *avro.SchemaCache, room *int) error {
	if *room < 0 {
		return limitError{"bytes of schemas", maxExpanded}
	}
	text, err := plainAvro(data)
	if err != nil {
		return err
	}
	parsed, err := earlier.Parse(text, avroNames())
	if err != nil {
		if parsed, _ = avro.Parse(text, avroNames()); parsed == nil { // otherwise it is another version of an earlier type
			return err
		}
	}
	*room -= len(parsed.Canonical())
	root, named, err := compileAvro(parsed)
	if err != nil {
		return err
	}
	fingerprint := parsed.Fingerprint(avro.NewRabin())
	slices.Reverse(fingerprint) // a body has it in little-endian order
	s.fingerprints[string(fingerprint)] = root
	named[cmp.Or(avroName(root.SchemaNode), root.Type)] = root
	for _, name := range slices.Sorted(maps.Keys(named)) {
		if t := named[name]; t == root || t.scalar == nil {
			s.add(&messageType{name: name, format: formatAvro, write: func(w *writer, body []byte) error { return w.avroBody(t, body) }}, t == root)
		}
	}
	return nil
}

func (s *Schemas) addProtobuf(data []byte) error {
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(data, &set); err != nil {
		return err
	}
	for _, file := range set.File {
		file.Service, file.SourceCodeInfo = nil, nil
		if strings.HasPrefix(file.GetName(), "cmd/protoc-gen-go/") { // the library trusts its own test files, and exits on a wrong edition
			return fmt.Errorf("the file name %.100q is reserved", file.GetName())
		}
		if err := checkNames(len(file.GetPackage()), file.MessageType); err != nil {
			return err
		}
	}
	if err := completeImports(&set); err != nil {
		return err
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return err
	}
	var all []protoreflect.MessageDescriptor
	for file := range files.RangeFiles {
		all = appendMessages(all, file.Messages())
	}
	if len(all) == 0 {
		return errors.New("the descriptor set has no message types")
	}
	slices.SortFunc(all, func(a, b protoreflect.MessageDescriptor) int { return cmp.Compare(a.FullName(), b.FullName()) })
	contained := make(map[protoreflect.MessageDescriptor]bool)
	for _, t := range all {
		for i := range t.Fields().Len() {
			if part := t.Fields().Get(i).Message(); part != t {
				contained[part] = true
			}
		}
	}
	types := make(map[protoreflect.MessageDescriptor]*messageType)
	for _, t := range all {
		name := string(t.FullName())
		types[t] = &messageType{name, formatProtobuf, t, types, func(w *writer, body []byte) error {
			return protobufWriter{w, s}.decode(t, withoutProtobufFrame(body), 0)
		}}
		s.add(types[t], !contained[t] && !strings.HasPrefix(name, "google."))
	}
	return nil
}

func appendMessages(all []protoreflect.MessageDescriptor, list protoreflect.MessageDescriptors) []protoreflect.MessageDescriptor {
	for i := range list.Len() {
		all = appendMessages(append(all, list.Get(i)), list.Get(i).Messages())
	}
	return all
}

// completeImports adds the well-known files that a set lacks, and drops the repeated files of sets that were concatenated.
func completeImports(set *descriptorpb.FileDescriptorSet) error {
	has := make(map[string]bool)
	set.File = slices.DeleteFunc(set.File, func(f *descriptorpb.FileDescriptorProto) bool {
		repeated := has[f.GetName()]
		has[f.GetName()] = true
		return repeated
	})
	for _, file := range set.File {
		for _, path := range file.Dependency {
			if has[path] {
				continue
			}
			known, err := protoregistry.GlobalFiles.FindFileByPath(path)
			if err != nil || !strings.HasPrefix(path, "google/protobuf/") {
				return fmt.Errorf("the descriptor set lacks %q; run protoc with --include_imports", path)
			}
			set.File, has[path] = append(set.File, protodesc.ToFileDescriptorProto(known)), true
		}
	}
	return nil
}
