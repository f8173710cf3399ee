package bodies

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func optionsFor(args ...string) *Options {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	o := new(Options)
	o.RemoteFlags(flags)
	o.SchemaFlag(flags)
	flags.StringArrayVar(&o.Library, "broker-schema", nil, "")
	return must(o, flags.Parse(args))
}

func writeFile(folder, name, content string) string {
	path := filepath.Join(folder, name)
	return must(path, os.WriteFile(path, []byte(content), 0o600))
}

func TestAWrongSchemaIsNamed(t *testing.T) {
	folder := t.TempDir()
	for path, want := range map[string]string{
		t.TempDir():                   "no file in",
		filepath.Join(folder, "none"): "no such file",
		writeFile(folder, "a.proto", `syntax = "proto3";`):                                                             "protoc --include_imports",
		writeFile(folder, "empty.desc", ""):                                                                            "neither",
		writeFile(folder, "cut.avsc", userSchema[:20]):                                                                 "not valid JSON",
		writeFile(folder, "team.avsc", teamSchema):                                                                     "User",
		writeFile(folder, "b.desc", descriptorSet(`file { name: "b" dependency: "c.proto" }`)):                         `lacks "c.proto"`,
		writeFile(folder, "c.desc", descriptorSet(`file { name: "cmd/protoc-gen-go/testdata/c" syntax: "editions" }`)): "reserved",
	} {
		if _, err := optionsFor("--schema", path).Load(); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
}

func TestARemoteCallerSendsContentAndNoPath(t *testing.T) {
	path := writeFile(t.TempDir(), "user.avsc", "\uFEFF"+userSchema+"\r\n")
	if _, err := optionsFor("--schema-data", path).Load(); err == nil {
		t.Error("a path was taken for schemas")
	}
	as, packed, err := optionsFor("--schema", path).Remote()
	must(must(0, err), os.Remove(path))
	d := Decoder{Formats: must(optionsFor("--decode-as", as, "--schema-data", packed).Load())}
	if got := d.Decode(labelled("", "", ""), []byte("\x02A\x00")); string(got.Data) != `{"name":"A","age":null}` {
		t.Errorf("got %q, %q", got.Data, got.Note)
	}
}

func TestALibraryFollowsItsFolderAndSkipsBrokenFiles(t *testing.T) {
	folder := t.TempDir()
	l := Library{Paths: []string{folder}}
	if first := must(l.Schemas()); first != must(l.Schemas()) {
		t.Error("unchanged files were read again")
	}
	writeFile(folder, "user.avsc", userSchema)
	writeFile(folder, "broken.avsc", "{")
	s, err := l.Schemas()
	if err == nil || len(s.named("User")) != 1 {
		t.Fatalf("got %v, %v", s.types, err)
	}
	if _, err := NewFormats("Bill", s); err == nil || !strings.Contains(err.Error(), "cannot use") || strings.Contains(err.Error(), folder) {
		t.Errorf("got %v", err)
	}
}
