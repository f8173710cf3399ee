// Package checks tests the rules that hold for the whole repository.
//
//	imports_test.go   packages import only what ../packages.md allows
//	borders_test.go   who may take a host's locks, touch a part's fields or write a test client
//	layout_test.go    package comments, clocks, and no bare call inside an if
//	docs_test.go      links and names in the docs resolve
//	manual_test.go    the guides name no tests, and the index lists every page
//	clauses_test.go   each clause of a protocol that code cites is explained and tested
//	sleep_test.go     tests do not sleep
//	words_test.go     users read plain English
//	lanes_test.go     every test file is in a lane of .ci/run, and the GitHub workflow has those lanes
//	generics_test.go  large generic types are not compiled again in each importer
//	variants_test.go  a package's tests do not make Go compile other packages again
package checks
