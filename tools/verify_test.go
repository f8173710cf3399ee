package tools_test

import (
	"regexp"
	"strconv"
	"testing"

	"github.com/millrace-mq/millrace/tools/logtest"
)

func TestVerifyShowsHowWellOldFilesAreCompressed(t *testing.T) {
	data := logtest.Compressed(t)
	code, out, errOut := logtest.Run(t, "verify", "--data", data)
	if code != 0 {
		t.Fatalf("exit code %d: %s", code, errOut)
	}
	line := regexp.MustCompile(`\.old: compacted, (\d+) of records 1 to (\d+), (\d+) bytes stored in (\d+), (\d+)\.\d : 1\n`)
	found := line.FindStringSubmatch(out)
	if found == nil || found[1] != found[2] {
		t.Fatalf("said\n%s", out)
	}
	raw, _ := strconv.Atoi(found[3])
	stored, _ := strconv.Atoi(found[4])
	if ratio, _ := strconv.Atoi(found[5]); ratio < 2 || ratio != raw/stored {
		t.Errorf("%d bytes stored in %d are said to be %d : 1", raw, stored, ratio)
	}
}
