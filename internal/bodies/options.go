package bodies

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
)

// Options turn on decoding. Once they are set, they are safe for concurrent use. Nil options leave it off.
type Options struct {
	As      string   // --decode-as
	Packed  string   // the schemas of a remote caller
	Library []string // the paths of a broker's [Library]

	paths []string // --schema

	loading sync.Once // the paths are read once, since they may be pipes
	own     ownSchemas
	formats *Formats
	err     error
}

type ownSchemas struct {
	files  []schemaFile
	parsed *Schemas
}

// impliedFormat stands in for --decode-as. A user who gives only Protobuf schemas expects them to apply to unlabelled messages too.
func (own ownSchemas) impliedFormat() string {
	for only := range own.parsed.roots {
		if len(own.parsed.roots) == 1 {
			return string(only)
		}
	}
	return Auto
}

// Flags registers --decode-as and --schema.
func Flags(flags *pflag.FlagSet) *Options {
	o := new(Options)
	o.asFlag(flags)
	o.SchemaFlag(flags)
	return o
}

// RemoteFlags registers the flags that a remote caller may set. They name no file. Registering does not write to o, which the copies of a
// query share.
func (o *Options) RemoteFlags(flags *pflag.FlagSet) {
	o.asFlag(flags)
	flags.Var((*packedFlag)(&o.Packed), api.SchemaDataFlag, "the schemas of a remote caller")
	flags.Lookup(api.SchemaDataFlag).Hidden = true
}

func (o *Options) asFlag(flags *pflag.FlagSet) {
	flags.Var(asFlag{o}, api.DecodeAsFlag, "read binary bodies as JSON; auto goes by content type, and a `format` (protobuf, avro, msgpack, cbor) or a schema's type also covers messages without one")
}

// SchemaFlag registers --schema.
func (o *Options) SchemaFlag(flags *pflag.FlagSet) {
	flags.StringArrayVar(&o.paths, "schema", nil, "decode bodies with the Protobuf descriptor set or Avro schema in this `file` or folder (repeatable)")
}

// OptionsOf returns the options that were registered with flags, or nil.
func OptionsOf(flags *pflag.FlagSet) *Options {
	if flag := flags.Lookup(api.DecodeAsFlag); flag != nil {
		value, _ := flag.Value.(asFlag)
		return value.options
	}
	return nil
}

// asFlag is the [pflag.Value] of --decode-as.
type asFlag struct{ options *Options }

func (f asFlag) String() string { return f.options.As }
func (f asFlag) Type() string   { return "string" }

func (f asFlag) Set(text string) error {
	if text == "" { // as from an unset variable
		return errors.New("choose from " + strings.Join(Choices(), ", ") + ", or a type of the schemas")
	}
	f.options.As = text
	return nil
}

// packedFlag is the [pflag.Value] of a remote caller's schemas. StringVar would store the default when it registers the flag.
type packedFlag string

func (f *packedFlag) String() string        { return string(*f) }
func (f *packedFlag) Type() string          { return "string" }
func (f *packedFlag) Set(text string) error { *f = packedFlag(text); return nil }

// HasSchemas reports whether the user has given schemas.
func (o *Options) HasSchemas() bool { return o != nil && (len(o.paths) > 0 || o.Packed != "") }

func (o *Options) isOn() bool { return o != nil && (o.As != "" || o.HasSchemas()) }

// Load reads the schemas on its first call. It returns nil if decoding is off. An error names the flag.
func (o *Options) Load() (*Formats, error) {
	if !o.isOn() {
		return nil, nil
	}
	o.loading.Do(func() { o.formats, o.err = o.load() })
	return o.formats, o.err
}

func (o *Options) load() (f *Formats, err error) {
	switch {
	case len(o.paths) > 0:
		o.own, err = o.readOwn()
	case o.Packed != "":
		o.own.parsed, err = UnpackSchemas(o.Packed)
	default:
		o.own.parsed, _ = (&Library{Paths: o.Library}).Schemas() // the notes mention a fault
	}
	if err != nil {
		return nil, err
	}
	if f, err = NewFormats(cmp.Or(o.As, o.own.impliedFormat()), o.own.parsed); err != nil {
		return nil, fmt.Errorf("--%s %w", api.DecodeAsFlag, err)
	}
	return f, nil
}

func (o *Options) readOwn() (own ownSchemas, err error) {
	if own.files, err = readFiles(o.paths); err == nil {
		own.parsed, err = parseSchemas(own.files, math.MaxInt)
	}
	if err == nil && len(own.files) == 0 {
		err = fmt.Errorf("no file in %s ends in %s", o.paths[0], strings.Join(schemaExtensions, ", "))
	}
	if err != nil {
		return own, fmt.Errorf("--schema: %w", err)
	}
	return own, nil
}

// Remote returns the options for a broker: the content of the schemas, never their paths. as is empty if decoding is off, and schemas
// is empty if the broker is to use its own.
func (o *Options) Remote() (as, schemas string, err error) {
	if !o.isOn() {
		return "", "", nil
	}
	if len(o.paths) == 0 {
		return o.As, o.Packed, nil
	}
	if _, err := o.Load(); err != nil {
		return "", "", err
	}
	schemas, err = pack(o.own.files)
	return cmp.Or(o.As, o.own.impliedFormat()), schemas, err
}
