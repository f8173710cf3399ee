package e2e_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestMQTTExampleOfTheGuideReachesAQueue(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	needsProgram(t, "mosquitto_pub")
	before, after, found := strings.Cut(exampleIn(t, "../../docs/protocols.md", "sh"), "1883")
	if !found {
		t.Fatal("the example names no port that the test could replace")
	}
	guide, port := mosquittoGuide{t: t, dir: t.TempDir()}, fmt.Sprint(brokertest.FreePort(t))
	brokertest.Start(t, filepath.Join(guide.dir, "data"), "--mqtt", "127.0.0.1:"+port)
	if out := guide.shell(before + port + after); !strings.Contains(out, "plant.7.temperature") || !strings.Contains(out, "21.5") {
		t.Errorf("the example prints:\n%s", out)
	}
}
