package result

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/paxbench/paxbench/bench/input"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/internal/bounded"
)

// MarshalJSON gives the JSON form, wherever a run stands in a report: of one that violated safety zeros for the performance
// numbers, and "voided": true.
func (r *Result) MarshalJSON() ([]byte, error) {
	type plain Result
	out := plain(*r.Shown())
	out.SchemaVersion = cmp.Or(out.SchemaVersion, SchemaVersion)
	// The contract has lists, not null, where a run has none.
	out.Validity.Reasons = orEmpty(out.Validity.Reasons)
	out.Faults = orEmpty(out.Faults)
	out.Intervals = orEmpty(out.Intervals)
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(&out); err != nil {
		return nil, fmt.Errorf("result: encode: %w", err)
	}
	return b.Bytes(), nil
}

// Encode writes the JSON form, indented, with a newline at the end.
func (r *Result) Encode(w io.Writer) error { return table.JSON(w, r) }

func orEmpty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// Decode reads the JSON form of one result and validates it. Fields that it does not know are ignored: they come from
// a later version of the same schema.
func Decode(src io.Reader) (*Result, error) {
	text, err := input.Read(src)
	if err != nil {
		return nil, fmt.Errorf("result: %w", err)
	}
	if err := bounded.CheckJSON(text); err != nil {
		return nil, notRecorded(err)
	}
	// The version first: a field of another schema may have another type.
	var head struct {
		SchemaVersion int `json:"schema_version"`
	}
	if json.NewDecoder(bytes.NewReader(text)).Decode(&head) == nil && head.SchemaVersion > SchemaVersion {
		return nil, fmt.Errorf("schema_version %d, and this build reads %d: use the build that recorded it", head.SchemaVersion, SchemaVersion)
	}
	var r Result
	if err := json.NewDecoder(bytes.NewReader(text)).Decode(&r); err != nil {
		return nil, notRecorded(err)
	}
	if err := r.Validate(); err != nil {
		return nil, err
	}
	return &r, nil
}

// notRecorded explains the error of a JSON decoder.
func notRecorded(err error) error {
	if err == io.EOF {
		err = errors.New("it is empty")
	}
	return fmt.Errorf("not a recorded run: %w; 'paxbench run --output FILE' records one", err)
}

// DecodeAll reads results that stand one after the other, to the end of src. There is at least one.
func DecodeAll(src io.Reader) (all []*Result, err error) {
	text, err := input.Read(src)
	if err != nil {
		return nil, fmt.Errorf("result: %w", err)
	}
	objects, err := bounded.SplitJSON(text)
	if err != nil {
		return nil, fmt.Errorf("record %d: %w", len(objects)+1, notRecorded(err))
	}
	for i, one := range objects {
		r, err := Decode(bytes.NewReader(one))
		if err != nil {
			return nil, fmt.Errorf("record %d: %w", i+1, err)
		}
		all = append(all, r)
	}
	return all, nil
}
