<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="paxbench" tests="14" failures="2" errors="2">
  <testsuite name="closed" tests="2" failures="0" errors="0" skipped="0" time="2.000" timestamp="2026-03-01T12:00:00" hostname="host">
    <properties>
      <property name="load" value="closed loop, 4 clients x 1,024 in flight, one completion per block"></property>
      <property name="data" value="16-byte commands"></property>
      <property name="engine" value="batches up to 1.00 MiB, window 32 slots, compression none"></property>
      <property name="measured" value="2.00 s, seed 42"></property>
      <property name="machine" value="2 cores, Example CPU @ 2.30GHz, linux 6.8.0, logs on ext4, go1.26"></property>
    </properties>
    <testcase classname="closed" name="safety" time="0"></testcase>
    <testcase classname="closed" name="validity" time="0"></testcase>
  </testsuite>
  <testsuite name="slow" tests="4" failures="1" errors="0" skipped="0" time="2.000" timestamp="2026-03-01T12:00:00" hostname="host">
    <properties>
      <property name="load" value="closed loop, 4 clients x 1,024 in flight, one completion per block"></property>
      <property name="data" value="16-byte commands"></property>
      <property name="engine" value="batches up to 1.00 MiB, window 1 slots, compression none"></property>
      <property name="measured" value="2.00 s, seed 42"></property>
      <property name="machine" value="2 cores, Example CPU @ 2.30GHz, linux 6.8.0, logs on ext4, go1.26"></property>
    </properties>
    <testcase classname="slow" name="safety" time="0"></testcase>
    <testcase classname="slow" name="validity" time="0"></testcase>
    <testcase classname="slow" name="p99&lt;1ms" time="2.000">
      <failure message="missed: measured 7.58 ms"></failure>
    </testcase>
    <testcase classname="slow" name="failed&lt;=0" time="2.000"></testcase>
  </testsuite>
  <testsuite name="faulty" tests="4" failures="0" errors="1" skipped="2" time="2.000" timestamp="2026-03-01T12:00:00" hostname="host">
    <properties>
      <property name="load" value="open loop, 2,000 operations/s, uniform arrivals, 4 clients, at most 1,024 in flight each, one completion per block"></property>
      <property name="data" value="16-byte values, 1,000 keys uniform, no reads, store empty at the start"></property>
      <property name="engine" value="batches up to 1.00 MiB, window 32 slots, compression none, --history-keys 0"></property>
      <property name="measured" value="2.00 s, seed 42"></property>
      <property name="machine" value="2 cores, Example CPU @ 2.30GHz, linux 6.8.0, logs on ext4, go1.26"></property>
    </properties>
    <testcase classname="faulty" name="safety" time="0"></testcase>
    <testcase classname="faulty" name="validity" time="0">
      <error message="the measurement is invalid">generator saturated: 7 operations &lt;were&gt; never sent</error>
    </testcase>
    <testcase classname="faulty" name="p99&lt;5ms" time="2.000">
      <skipped message="the measurement is invalid"></skipped>
    </testcase>
    <testcase classname="faulty" name="ops_per_s&gt;=1000000" time="2.000">
      <skipped message="the measurement is invalid"></skipped>
    </testcase>
  </testsuite>
  <testsuite name="violated" tests="4" failures="1" errors="1" skipped="2" time="2.000" timestamp="2026-03-01T12:00:00" hostname="host">
    <properties>
      <property name="load" value="open loop, 2,000 operations/s, uniform arrivals, 4 clients, at most 1,024 in flight each, one completion per block"></property>
      <property name="data" value="16-byte values, 1,000 keys uniform, no reads"></property>
      <property name="engine" value="batches up to 1.00 MiB, window 32 slots, compression none, --history-keys 0"></property>
      <property name="measured" value="2.00 s, seed 42"></property>
      <property name="machine" value="2 cores, Example CPU @ 2.30GHz, linux 6.8.0, logs on ext4, go1.26"></property>
    </properties>
    <testcase classname="violated" name="safety" time="0">
      <failure message="safety violated: the audit read back 39,210 acknowledged writes from 3 replicas: 1 lost, 2 duplicated">replica 1: key 7: 3 writes were acknowledged, 2 are there</failure>
    </testcase>
    <testcase classname="violated" name="validity" time="0">
      <error message="the measurement is invalid">generator saturated: 7 operations &lt;were&gt; never sent</error>
    </testcase>
    <testcase classname="violated" name="p99&lt;5ms" time="2.000">
      <skipped message="safety was violated"></skipped>
    </testcase>
    <testcase classname="violated" name="ops_per_s&gt;=1000000" time="2.000">
      <skipped message="safety was violated"></skipped>
    </testcase>
  </testsuite>
</testsuites>
