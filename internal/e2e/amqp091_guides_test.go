package e2e_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func needsPika(t *testing.T) {
	if exec.Command(debianPython, "-c", "import pika").Run() != nil {
		t.Skip("python3-pika is not installed")
	}
}

// The Python examples in the guides print the output shown below them.
func TestExamplesOfPagesPrintWhatTheyShow(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	needsPika(t)
	example := regexp.MustCompile("```python\n([^`]*)amqp://guest:guest@127.0.0.1:5672([^`]*)```\n\n```\n([^`]+)```")
	for _, name := range []string{"streams.md", "work-queues.md"} {
		page, err := os.ReadFile("../../docs/" + name)
		check(t, err)
		examples := example.FindAllStringSubmatch(string(page), -1)
		if all := strings.Count(string(page), "```python"); len(examples) != all || all == 0 {
			t.Fatalf("%s: %d of %d examples have the default URL and show their output", name, len(examples), all)
		}
		url := brokertest.Start(t, t.TempDir()).URL
		for i, found := range examples {
			program, want := found[1]+url+found[2], found[3]
			if got, err := exec.Command(debianPython, "-c", program).CombinedOutput(); err != nil || string(got) != want {
				t.Errorf("example %d of %s prints (%v)\n%s\nwant\n%s", i+1, name, err, got, want)
			}
		}
	}
}
