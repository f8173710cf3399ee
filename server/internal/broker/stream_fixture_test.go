package broker_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// offsets waits for n deliveries, and describes each by its offset and the first word of its body.
func offsets(c *coretest.Client, n int) string {
	c.F.Helper()
	c.Sink.Await(c.F, fmt.Sprintf("%d deliveries", n), func() bool { return len(c.Sink.Mu.Deliveries) >= n })
	var words []string
	for _, d := range c.Sink.Take() {
		offset, _ := d.Offset()
		word, _, _ := strings.Cut(c.Body(d.LSN), " ")
		words = append(words, fmt.Sprintf("%d=%s", offset, word))
		c.Outlet.Sent(1, int64(d.Size))
	}
	c.View.Release()
	return strings.Join(words, " ")
}

// flipBitIn damages the first record of the log's segments that contains a text, and returns its file.
func flipBitIn(f *coretest.Fixture, text string) (path string) {
	f.Helper()
	path = fileWith(f, text)
	data, err := os.ReadFile(path)
	f.Succeeds(err)
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	f.Succeeds(err)
	at := bytes.Index(data, []byte(text))
	_, err = file.WriteAt([]byte{data[at] ^ 1}, int64(at))
	f.Succeeds(err, file.Close())
	return path
}
