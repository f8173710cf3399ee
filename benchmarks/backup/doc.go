// Command backup measures the continuous backup of a single node: the seconds at risk, the CPU time and memory that shipping adds to W3,
// and the speed of a restore. It prints Markdown tables, and each target as met or missed.
//
//	make bench-backup ARGS="-only cost -to s3://bucket/prefix"
//
// W3's bodies are all alike, so they shrink to almost nothing. The parts cost-json and restore send varied JSON orders instead.
//
// The backup goes to a temporary folder. With -to, each broker writes below a new prefix there, which is not deleted afterwards. The
// endpoint and the keys come from the environment. The exit code is 1 if a target was missed, and 2 if a measurement failed.
//
// A goroutine waits for the broker to exit, and one more runs the load.
package main
