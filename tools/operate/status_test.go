package operate

import (
	"strings"
	"testing"
)

func TestStatusShowsTheAgeOfTheBackup(t *testing.T) {
	for want, backup := range map[string]object{
		"up to date; newest record 5m old":         {"newest_record_age_seconds": 300, "newest_base_age_seconds": 0},
		"4s behind; newest record 9s old":          {"newest_record_age_seconds": 9, "oldest_unsent_age_seconds": 4, "newest_base_age_seconds": 9},
		"no base backup yet":                       {},
		"failing":                                  {"problem": "wrong key"},
		"failing; newest record 9s old":            {"problem": "denied", "newest_record_age_seconds": 9, "newest_base_age_seconds": 9},
		"not verified, because the target is slow": {"unverified": true, "newest_base_age_seconds": 9},
		"has a gap":                                {"gap": true, "newest_base_age_seconds": 9},
		"STOPPED":                                  {"stopped": true},
	} {
		backup["target"] = "s3://b/p"
		if got := statusText(object{"millrace_backup": backup}, object{}); !strings.HasSuffix(got, "s3://b/p: "+want+"\n") {
			t.Errorf("want %q at the end of\n%s", want, got)
		}
	}
}
