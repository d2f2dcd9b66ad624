// This file keeps the records out of the library's module, so that go get does not download them.
module github.com/paxbench/paxbench/results

go 1.27
