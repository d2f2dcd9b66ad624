// Package measure holds a node's instruments: the histograms of its stages, the times of its log, and the list to which
// each part adds its metrics.
package measure

// Kind is the type of a Metric. It converts to engine.MeasurementKind.
type Kind int

const (
	KindGauge Kind = iota
	KindCounter
	KindHistogram
)

// Metric is documented at engine.Measurement.
type Metric struct {
	Name, Help        string
	Kind              Kind
	Label, LabelValue string
	Value             float64
	Distribution      *Distribution
}

// Distribution converts to engine.Distribution.
type Distribution struct {
	Count   uint64
	Sum     float64
	Buckets map[float64]uint64
}

// List collects the metrics of a node's parts.
type List []Metric

// Add appends a metric. The other methods are short forms for metrics without a label.
func (m *List) Add(x Metric) { *m = append(*m, x) }

func (m *List) Gauge(name string, v float64, help string) {
	m.Add(Metric{Name: name, Help: help, Kind: KindGauge, Value: v})
}

func (m *List) Counter(name string, v uint64, help string) {
	m.Add(Metric{Name: name, Help: help, Kind: KindCounter, Value: float64(v)})
}

func (m *List) Histogram(name string, t Totals, help string) {
	m.Add(Metric{Name: name, Help: help, Kind: KindHistogram, Distribution: t.distribution()})
}

// OneIf converts a condition to the value of a gauge.
func OneIf(is bool) float64 {
	if is {
		return 1
	}
	return 0
}
