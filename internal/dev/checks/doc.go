// Package checks tests the rules that hold for the whole repository. `make lint` runs it.
//
//	imports_test.go   packages import only what ../packages.md allows
//	borders_test.go   who may take a host's locks, touch a part's fields or write a test client
//	layout_test.go    package comments, clocks, and no bare call inside an if
//	docs_test.go      links and names in the docs resolve
//	manual_test.go    the guides name no tests, and the index lists every page
//	clauses_test.go   each clause of a protocol that code cites is explained and tested
//	sleep_test.go     tests do not sleep
//	sizes_test.go     only test files choose a test's size
//	words_test.go     users read plain English
//	workflow_test.go  the GitHub workflow runs the lanes of .ci/run
//	generics_test.go  large generic types are not compiled again in each importer; skipped in quick runs
//	variants_test.go  a package's tests do not make Go compile other packages again
package checks
