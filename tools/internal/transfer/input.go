package transfer

import (
	"bufio"
	"io"
	"os"

	"github.com/spf13/cobra"
)

// input is a file that is read several times. A pipe is copied to a temporary file during the first pass, so wrong input is refused
// without waiting for its end.
type input struct {
	file *os.File
	size int64 // of file; what is appended later has not been checked

	pipe  io.Reader // the part that is not in file yet, or nil
	named *os.File  // the pipe, unless it is standard input
}

// openInput opens a file. The path "-" is standard input.
func openInput(c *cobra.Command, path string) (_ *input, err error) {
	in, pipe := new(input), c.InOrStdin()
	if path != "-" {
		if in.named, err = os.Open(path); err != nil {
			return nil, err
		}
		if info, err := in.named.Stat(); err == nil && info.Mode().IsRegular() {
			return &input{file: in.named, size: info.Size()}, nil
		}
		pipe = in.named
	}
	in.pipe = &cancelableReader{ctx: c.Context(), from: pipe}
	if in.file, err = newSpool(); err != nil {
		in.close()
		return nil, err
	}
	return in, nil
}

// fromStart begins a pass.
func (in *input) fromStart() *bufio.Reader {
	return bufio.NewReaderSize(io.MultiReader(io.NewSectionReader(in.file, 0, in.size), in), 256<<10)
}

// Read reads the rest of a pipe, and copies it.
func (in *input) Read(p []byte) (int, error) {
	if in.pipe == nil {
		return 0, io.EOF
	}
	n, err := io.TeeReader(in.pipe, in.file).Read(p)
	in.size += int64(n)
	if err == io.EOF { // a terminal would wait for more
		in.pipe = nil
	}
	return n, err
}

func (in *input) close() {
	_, _ = in.file.Close(), in.named.Close() // they were only read, and may be nil
}
