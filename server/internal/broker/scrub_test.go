package broker_test

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestBackgroundCheckCoversTheLogDespiteRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := coretest.OpenWith(t, broker.Config{SegmentSize: 1 << 20})
		c := f.Client()
		c.Durable("q")
		for range 50 {
			c.SendConfirmed("q", strings.Repeat("x", 100<<10))
		}
		c.SendConfirmed("q", "precious")
		files := f.Broker.Log().Segments()
		path := files[len(files)-1].Path
		f.Restart()
		data, err := os.ReadFile(path)
		f.Succeeds(err)
		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		f.Succeeds(err)
		defer file.Close()
		write := func(text string) {
			_, err := file.WriteAt([]byte(text), int64(bytes.Index(data, []byte("precious"))))
			f.Succeeds(err)
		}
		const oneStep = 2100 * time.Millisecond
		time.Sleep(oneStep) // pause: fake time
		coretest.Want(t, "damaged files", len(f.Broker.DamagedFiles()), 0)
		f.Restart()
		write("P")
		defer write("p")
		time.Sleep(oneStep) // pause: fake time
		coretest.Want(t, "damaged files", f.Broker.DamagedFiles(), []string{path})
	})
}
