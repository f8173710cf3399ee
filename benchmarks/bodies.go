package benchmarks

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

const (
	// bodiesMemory bounds the encoded messages of all producers, each of which keeps its own copy.
	bodiesMemory = 512 << 20
	// bodyOverhead is about what frames and bookkeeping add to a body.
	bodyOverhead = 256
)

// bodyFlags name the user's own bodies.
type bodyFlags struct {
	files              []string
	lines, contentType string
}

func (b *bodyFlags) declare(flags *pflag.FlagSet) {
	flags.StringSliceVar(&b.files, "body", nil, "send these `files` in turn, each as one body")
	flags.StringVar(&b.lines, "body-lines", "", "send the lines of this `file` in turn, each as one body; blank lines are skipped")
	flags.StringVar(&b.contentType, "body-content-type", "", "content type of those bodies, such as application/json; AMQP 0-9-1 only")
}

// apply reads the bodies, and gives them to the workloads.
func (b *bodyFlags) apply(flags *pflag.FlagSet, workloads []load.Workload) error {
	given := flags.Changed
	switch wanted := given("body") || given("body-lines"); {
	case !wanted && given("body-content-type"):
		return errors.New("--body-content-type requires --body or --body-lines; for other bodies, use --property content-type=TYPE")
	case !wanted:
		return nil
	case given("body") && given("body-lines"), given("size"), given("consume-only"):
		return errors.New("use only one of --body, --body-lines, --size and --consume-only")
	case len(b.files) == 0 && b.lines == "":
		return errors.New("--body and --body-lines need the name of a file")
	case len(b.contentType) > 255:
		return errors.New("--body-content-type is longer than 255 bytes")
	}
	producers := 1
	for _, w := range workloads {
		producers = max(producers, w.Producers)
	}
	bodies, err := b.read(bodiesMemory / producers)
	if err != nil {
		return err
	}
	for i := range workloads {
		workloads[i].UseBodies(bodies, b.contentType)
	}
	return nil
}

// read returns at least one body. Together they fit into room bytes.
func (b *bodyFlags) read(room int) (bodies [][]byte, err error) {
	for _, path := range b.files {
		body, err := readAtMost(path, room)
		if err != nil {
			return nil, err
		}
		bodies, room = append(bodies, body), room-len(body)
	}
	if b.lines == "" {
		return bodies, nil
	}
	data, err := readAtMost(b.lines, room)
	if err != nil {
		return nil, err
	}
	text := textfile.Decode(data)
	if bytes.ContainsAny(text, "\x00\x1a") {
		return nil, fmt.Errorf("%s is not text in UTF-8; unpack it if it is compressed, or send it whole with --body", b.lines)
	}
	for line := range bytes.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
		line = bytes.TrimPrefix(line, []byte("\ufeff")) // joined files have byte-order marks in the middle
		if len(bytes.TrimSpace(line)) > 0 {
			bodies, room = append(bodies, line), room-len(line)-bodyOverhead
		}
		if room < 0 {
			return nil, tooLarge(b.lines)
		}
	}
	if len(bodies) > 1 && (json.Valid(text) || string(bodies[0]) == "{") {
		return nil, fmt.Errorf("%s has JSON that spans several lines; send it whole with --body, or put each message on one line with 'jq -c'", b.lines)
	}
	if len(bodies) == 0 {
		return nil, fmt.Errorf("%s has only blank lines", b.lines)
	}
	return bodies, nil
}

func readAtMost(path string, room int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > int64(room) {
		return nil, tooLarge(path)
	}
	data, err := io.ReadAll(io.LimitReader(f, int64(room)+1)) // a pipe has no size
	switch {
	case len(data) > room:
		return nil, tooLarge(path)
	case err == nil && len(data) == 0:
		return nil, fmt.Errorf("%s is empty", path)
	}
	return data, err
}

func tooLarge(path string) error {
	return fmt.Errorf("%s is too large: each producer keeps a copy of the bodies, and all copies must fit into %d MiB; use a sample", path, bodiesMemory>>20)
}
