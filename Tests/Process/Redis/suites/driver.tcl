# Runs one file of Redis' Tcl suite against the port, and prints "CASE, outcome, name, detail" with tabs for each case.
#
#   tclsh driver.tcl PORT FILE MISSING_COMMANDS [PATTERN OF CASES NOT TO RUN…]     (in Redis' source folder)

namespace eval driver {}
set driver::excluded [lassign $argv driver::port driver::file driver::missing]
set argv [list --host 127.0.0.1 --port $driver::port --durable --ignore-encoding --ignore-digest \
    --tags {-needs:repl -needs:debug -needs:save -needs:config-maxmemory}]
fconfigure stdout -buffering line
expr {srand(1)}

# Load the suite's helpers without its main program, which would start a pool of processes.
set helpers [read [open tests/test_helper.tcl]]
eval [string range $helpers 0 [string last "\nif \{\$::client\}" $helpers]]
set test_server_fd {}
set driver::outcome {}
set driver::needed {}

proc driver::report {outcome name detail} {
    puts [join [lmap field [list CASE $outcome $name $detail] {regsub -all {[^ -~]} $field " "}] \t]
}

proc send_data_packet {fd status data {elapsed 0}} {
    if {$::cur_test ne ""} {
        set ::driver::outcome [list $status $data]
    } elseif {$status eq "err"} {
        driver::report failed "(code between cases)" $data
    } elseif {$status eq "ignore"} {
        driver::report skipped "(a group of cases)" "the suite's own tag: $data"
    }
}

rename test driver::test
proc test {name code {expected undefined} {tags {}}} {
    if {![tags_acceptable [concat $::tags $tags] reason]} {
        return [driver::report skipped $name "the suite's own tag: $reason"]
    }
    foreach pattern $::driver::excluded {
        if {[string match $pattern "$::driver::file: $name"]} { return [driver::report excluded $name ""] }
    }
    set ::driver::needed {}
    set newest $::redis::id
    uplevel 1 [list driver::test $name $code $expected $tags]
    lassign $::driver::outcome status detail
    if {$::driver::needed ne ""} {
        driver::report skipped $name "the port lacks $::driver::needed"
    } elseif {$status eq "ok"} {
        return [driver::report passed $name ""]
    } else {
        driver::report failed $name $detail
    }
    # The case may have left connections blocked, or within MULTI.
    reconnect
    while {[incr newest] < $::redis::id} { catch {::redis::redisHandle$newest close} }
}

# The suite's set-up tunes Redis' encodings and clears its functions, so these commands become no-ops. Any other
# command that the port lacks ends its case.
rename redis::__dispatch__ redis::dispatch
proc redis::__dispatch__ {id method args} {
    set name [string toupper $method]
    set words [string toupper "$method [lrange $args 0 1]"]
    if {[regexp {^CONFIG SET (HASH|SET|LIST|ZSET)-} $words]} { return OK }
    if {[regexp {^CONFIG GET (HASH|SET|LIST|ZSET)-} $words]} { return [list [lindex $args 1] 128] }
    if {[regexp {^CONFIG (SET(?! NOTIFY-)|RESETSTAT)|^CLIENT (REPLY|UNBLOCK)|^SCRIPT (KILL|DEBUG)} $words name] || $name in $::driver::missing} {
        if {$::cur_test eq "" || [string match "DEBUG LOG*" $words]} { return OK }
        set ::driver::needed $name
        error "the port lacks $name"
    }
    dispatch $id $method {*}$args
}

# A reply that never comes fails its case instead of hanging the suite.
rename redis::redis_read_reply redis::read_reply
proc redis::redis_read_reply {id fd} {
    if {[chan pending input $fd] == 0} {
        set timer [after 20000 {set ::driver::readable 0}]
        fileevent $fd readable {set ::driver::readable 1}
        vwait ::driver::readable
        fileevent $fd readable {}
        after cancel $timer
        if {!$::driver::readable} { error "there was no reply within 20 s" }
    }
    read_reply $id $fd
}

execute_test_file unit/$driver::file
