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

// LibraryFlag passes the paths of a broker's [Library] to the command that it runs.
const LibraryFlag = "broker-schema"

// Options are the flags that turn on decoding. Once they are parsed, they are safe for concurrent use. Nil options leave it off.
type Options struct {
	as      string
	paths   []string
	packed  string
	library Library

	own     func() (ownSchemas, error) // reads the paths once, since they may be pipes
	formats func() (*Formats, error)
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
	o.own, o.formats = sync.OnceValues(o.readOwn), sync.OnceValues(o.load)
	flags.Var(asFlag{o}, api.DecodeAsFlag, "read binary bodies as JSON; auto goes by content type, and a `format` (protobuf, avro, msgpack, cbor) or a schema's type also covers messages without one")
	flags.StringArrayVar(&o.paths, "schema", nil, "decode bodies with the Protobuf descriptor set or Avro schema in this `file` or folder (repeatable)")
	return o
}

// LogFlags is Flags for a command that a broker may run.
func LogFlags(flags *pflag.FlagSet) *Options {
	o := Flags(flags)
	flags.StringVar(&o.packed, api.SchemaDataFlag, "", "the schemas of a remote caller")
	flags.StringArrayVar(&o.library.Paths, LibraryFlag, nil, "the broker's --schema")
	flags.Lookup(api.SchemaDataFlag).Hidden, flags.Lookup(LibraryFlag).Hidden = true, true
	return o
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

func (f asFlag) String() string { return f.options.as }
func (f asFlag) Type() string   { return "string" }

func (f asFlag) Set(text string) error {
	if text == "" { // as from an unset variable
		return errors.New("choose from " + strings.Join(Choices(), ", ") + ", or a type of the schemas")
	}
	f.options.as = text
	return nil
}

func (o *Options) isOn() bool { return o != nil && (o.as != "" || len(o.paths) > 0 || o.packed != "") }

// Load reads the schemas on its first call. It returns nil if decoding is off. An error names the flag.
func (o *Options) Load() (*Formats, error) {
	if !o.isOn() {
		return nil, nil
	}
	return o.formats()
}

func (o *Options) load() (f *Formats, err error) {
	var own ownSchemas
	switch {
	case len(o.paths) > 0:
		own, err = o.own()
	case o.packed != "":
		own.parsed, err = UnpackSchemas(o.packed)
	default:
		own.parsed, _ = o.library.Schemas() // the notes mention a fault
	}
	if err != nil {
		return nil, err
	}
	if f, err = NewFormats(cmp.Or(o.as, own.impliedFormat()), own.parsed); err != nil {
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
		return o.as, o.packed, nil
	}
	if _, err := o.Load(); err != nil {
		return "", "", err
	}
	own, _ := o.own() // Load has checked it
	schemas, err = pack(own.files)
	return cmp.Or(o.as, own.impliedFormat()), schemas, err
}
