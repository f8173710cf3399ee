package main

import "github.com/millrace-mq/millrace/benchmarks/internal/measure"

func main() { measure.Main("-only", "throughput,serial,failover,groups,shards") }
