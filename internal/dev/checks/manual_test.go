package checks

import (
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"
)

const manualIndex = "docs/README.md"

// guides lists the pages directly in docs, which users read from top to bottom.
func guides(t *testing.T) []string {
	t.Helper()
	pages, err := fs.Glob(repository, "docs/*.md")
	if len(pages) == 0 {
		t.Fatalf("no guide found: %v", err)
	}
	return pages
}

// An example may declare a test of its own, also with Python's TestCase.
func TestGuidesNameNoTests(t *testing.T) {
	test := regexp.MustCompile(`(func )?\b(Test|Benchmark|Fuzz)[A-Z]\w+`)
	for _, page := range guides(t) {
		for _, name := range test.FindAllString(read(t, page), -1) {
			if !strings.HasPrefix(name, "func ") && name != "TestMain" && name != "TestCase" {
				t.Errorf("%s names %s; move that to docs/spec or a doc.go", page, name)
			}
		}
	}
}

// Only the upgrade notes say which commit a release is. Stored results may name the commit that they measured.
func TestOnlyTheUpgradeNotesNameReleasesByCommit(t *testing.T) {
	commit := regexp.MustCompile(`ade636a|f782ebe|894722e|c7c9e27|32308c4|2a4105c|40f479c|a695ed0`)
	forUsers := regexp.MustCompile(`^(README|CHANGELOG|SECURITY|docs/.*)\.md$`)
	for _, page := range files(t) {
		if !forUsers.MatchString(page) || page == "docs/reference/upgrading.md" || strings.HasPrefix(page, "docs/results/") {
			continue
		}
		if found := commit.FindString(read(t, page)); found != "" {
			t.Errorf("%s names release %s; move that to docs/reference/upgrading.md", page, found)
		}
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	index := read(t, manualIndex)
	for _, name := range files(t) {
		page, inDocs := strings.CutPrefix(name, "docs/")
		generatedReport := path.Base(name) == "report.md"
		if inDocs && path.Ext(name) == ".md" && name != manualIndex && !generatedReport && !strings.Contains(index, "]("+page+")") {
			t.Errorf("%s does not link to %s", manualIndex, page)
		}
	}
}
