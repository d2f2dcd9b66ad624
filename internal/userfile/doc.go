// Package userfile reads and writes the files that users name: settings, records and reports.
package userfile
