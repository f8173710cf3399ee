package broker_test

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker"
)

func TestBackgroundCheckCoversTheLogDespiteRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := openWith(t, broker.Config{SegmentSize: 1 << 20})
		c := f.client()
		c.durable("q")
		for range 50 {
			c.sendConfirmed("q", strings.Repeat("x", 100<<10))
		}
		c.sendConfirmed("q", "precious")
		files := f.broker.Log().Segments()
		path := files[len(files)-1].Path
		f.restart()
		data, err := os.ReadFile(path)
		f.succeeds(err)
		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		f.succeeds(err)
		defer file.Close()
		write := func(text string) {
			_, err := file.WriteAt([]byte(text), int64(bytes.Index(data, []byte("precious"))))
			f.succeeds(err)
		}
		const oneStep = 2100 * time.Millisecond
		time.Sleep(oneStep) // pause: fake time
		want(t, "damaged files", len(f.broker.DamagedFiles()), 0)
		f.restart()
		write("P")
		defer write("p")
		time.Sleep(oneStep) // pause: fake time
		want(t, "damaged files", f.broker.DamagedFiles(), []string{path})
	})
}
