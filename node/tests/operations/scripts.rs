//! Lua scripts: their libraries, hostile ones, and their place among other requests.

use std::io::Write;
use std::time::{Duration, Instant};

use crate::common::{Data, Node, Redis, free_ports, with_redis};

/// Each line has a script, and a part of the answer of Redis to it.
const AS_IN_REDIS: &str = r#"
return {1.9, true, 'a', {ok='b'}, false, 1e30, nil, 2} => [:1 :1 a +b (nil) :-9223372036854775808]
redis.call('mset', 'a', 0.1, 'b', 2^53, 'c', 1e17) return redis.call('mget', 'a', 'b', 'c', 'd') => [0.1 9007199254740992 1e+17 (nil)]
for _, n in ipairs {1798000000.123, 2^56} do redis.call('zadd', 'n', n, 'm') assert(redis.call('zscore', 'n', 'm') == redis.call('echo', n)) end return redis.call('echo', 2^56) => 72057594037927936
return cjson.decode(nil) => (string expected, got nil)
return bit.band({}, 1) => (number expected, got table)
return redis.call('incr', 'a') => -ERR value is not an integer or out of range script: 
return redis.call('incr', 'a') => , on @user_script:1.
return {select(2, pcall(redis.call, 'lpop', 'a'))} => [WRONGTYPE Operation
return {xpcall(function() redis.call('incr') end, function(e) return e.err end)} => [(nil) ERR Wrong number of args
return {redis.pcall({}, 'ping').err, (pcall(redis.call, {}, 'ping'))} => must be strings or integers (nil)]
return redis.pcall().err => Please specify at least one argument
return redis.pcall('multi').err => ERR This Redis command is not allowed from script
redis.setresp(3) redis.call('zadd', 'z', 1.5, 'm') return {redis.call('zscore', 'z', 'm').double * 2, redis.call('get', 'd') == nil} => [:3 :1]
error({err='MINE it failed'}) => -MINE it failed script:
error('plain') => -ERR user_script:1: plain script:
return + => -ERR Error compiling script (new function): user_script:1: unexpected symbol near '+'
return {redis.error_reply('one'), redis.error_reply('-TWO words'), {ok='a\r\n+b'}} => [-ERR one -TWO words +a  +b]
math.randomseed(7) return {math.random(1000), math.random(5, 9)} => [:267 :8]
return cjson.encode({1e100, 1/3, 2^53, 1e-5, '/\127\1"\n', {}, cjson.null, {[3]=true}, {k=false}}) => [1e+100,0.33333333333333,9.007199254741e+15,1e-05,"\/\u007f\u0001\"\n",{},null,[null,null,true],{"k":false}]
return cjson.encode(cjson.decode(' {"a": [0x10, -1.5e1, "\\u00e9\\ud83d\\ude00\\t", null, []]} ')) => {"a":[16,-15,"é😀\t",null,{}]}
return cjson.encode({[1700000000000]=1}) => {"1700000000000":1}
return cjson.decode('"\255"'):byte() => :255
return cjson.decode('[1,]') => user_script:1: Expected value but found T_ARR_END at character 4
return cjson.decode('{"a" 1}') => Expected colon but found T_NUMBER at character 6
return cjson.decode('"\\ud83d"') => Expected value but found invalid unicode escape code at character 2
return {pcall(cjson.decode, '1 x')} => [(nil) Expected the end but found invalid token at character 3]
return cjson.encode({[100]=1}) => Cannot serialise table: excessively sparse array
return {cmsgpack.pack(-33, 200, 0.5, {}, {a={true}}, nil):byte(1, -1)} => [:208 :223 :204 :200 :202 :63 :0 :0 :0 :144 :129 :161 :97 :145 :195 :192]
return {cmsgpack.unpack(cmsgpack.pack(-2^40, 70000, -300, {'x', {2}}))} => [:-1099511627776 :70000 :-300 [x [:2]]]
return {cmsgpack.unpack_one('\1\2\3', 1)} => [:2 :2]
return {1, false, 'a', nil, 5} => [:1 (nil) a]
return cmsgpack.unpack('\129\192\1') => table index is nil
return cmsgpack.unpack('\129\202\127\192\0\0\1') => table index is NaN
return {1 .. '', 1e14 - 1 .. '', 1e14 .. '', 2.5 .. '', -7 .. '', 0 .. ''} => [1 99999999999999 1e+14 2.5 -7 0]
return cmsgpack.unpack('\219\255\255\255\255') => Missing bytes in input.
return {bit.tobit(2^32 + 2.5), bit.bnot(0), bit.arshift(-8, 33), bit.rol(2^31, 1), bit.tohex(255, -4)} => [:2 :-1 :-4 :1 00FF]
return {struct.unpack('>I2c0sb<!4i', struct.pack('>I2c0sb<!4i', 2, 'ab', 'cd', -1, -70000))} => [ab cd :-1 :-70000 :13]
return {struct.size('!bdh'), struct.pack('>i3', 258):byte(1, -1)} => [:18 :0 :1 :2]
return {('a=1, b=2'):gsub('(%w+)=(%w+)', '%2:%1')} => [1:a, 2:b :2]
local t = {} for i = 1, 7990 do t[i] = 'm' .. i end return redis.call('sadd', 's', unpack(t)) => :7990
local get local c = coroutine.create(function() local x = 5 get = function() return x end error('a') end) return {select(2, coroutine.resume(c)), get(), select(2, coroutine.resume(c))} => [user_script:1: a :5 cannot resume dead coroutine]
local pieces = {'return ', '7'} return load(function() return table.remove(pieces, 1) end)() => :7
"#;

/// These scripts would escape, crash the node, or change the world of later scripts.
const REFUSED: &str = r"
return os => nonexistent global variable 'os'
return {io, package, require, debug} => nonexistent global variable 'io'
return freeze => nonexistent global variable
return unhook => nonexistent global variable
return newproxy => nonexistent global variable
return getfenv => nonexistent global variable
return loadstring(string.dump(function() end))() => attempt to call a nil value
rawset(_G, 'x', 1) => readonly table
table.insert(string, 1) => readonly table
setmetatable(cjson, {}) => readonly table
getmetatable('').__index = {} => readonly table
getmetatable(_G).__index = nil => readonly table
return {unpack({}, -2, 2147483647)} => too many results
error({}) => -ERR table
error(setmetatable({}, {__tostring = function() while true do end end})) => -ERR table
local function f() return 1 + f() end return f() => stack overflow
local function f() string.gsub('a', 'a', f) end f() => stack overflow
local function f() coroutine.wrap(f)() end f() => stack overflow
return loadstring(('('):rep(1e4))() => attempt to call a nil value
return ('a'):rep(3e4):find(('a?'):rep(3e4)) => pattern too complex
return cjson.decode(('['):rep(1e4)) => too many nested data structures
cjson.encode_max_depth(1e9) local t = {} t.t = t return cjson.encode(t) => excessive nesting
return cmsgpack.unpack(('\145'):rep(1e4)) => Too many nested tables
return cmsgpack.unpack(('\1'):rep(1e4)) => too many return values
return struct.pack('i99999999999', 1) => integral size overflow
return struct.unpack('b', 'x', 2^62) => data string too short
local t = {} t[1] = t return t => -ERR reached lua stack limit
redis.call = nil => readonly table
local k, t = {}, {} for i = 1, 2000 do k[i] = 'k' end while true do t[#t + 1] = redis.call('mget', unpack(k)) end => not enough memory
local function f() redis.call('ping') return 1 + f() end return f() => stack overflow
local function f() redis.call('ping') string.gsub('a', 'a', f) end f() => stack overflow
local s, t = ('\145'):rep(900) .. '\1', {} while true do t[#t + 1] = cmsgpack.unpack(s) end => not enough memory
local s, t = ('['):rep(900) .. (']'):rep(900), {} while true do t[#t + 1] = cjson.decode(s) end => not enough memory
local s = 'x' while true do s = s .. s end => not enough memory
local s, t = ('x'):rep(1e5), {} for i = 1, 1000 do t[i] = s end return cmsgpack.pack(t) => not enough memory
local s, t = ('x'):rep(1e5), {} for i = 1, 1000 do t[i] = s end return t => answer is too long
local s, t = ('x'):rep(1e5), {} for i = 1, 1000 do t[i] = s end redis.call('rpush', 'l', unpack(t)) => -OOM
local s = ('x'):rep(1e6) while true do redis.call('publish', 'c', s) end => -OOM
";

/// These scripts would run for minutes, or for ever.
const ENDLESS: &str = r"
while true do end
local function f() return f() end f()
while true do pcall(function() while true do end end) end
local function f() while true do end end while true do xpcall(f, f) end
while true do coroutine.resume(coroutine.create(function() while true do end end)) end
while true do redis.pcall('ping') end
for _ in type do end
local s = '' for i = 0, 25 do s = s .. '[' .. 5 * 2^i .. ']=1,' end table.foreachi(loadstring('return {1,1,1,1,' .. s .. '}')(), math.randomseed)
local s, t = ('0'):rep(4e3), {} for i = 1, 7000 do t[i] = s end (function(...) while true do math.max(...) end end)(unpack(t))
local function f(n) if n > 0 then f(n - 1) f(n - 1) end end f(60)
local function f() while true do coroutine.yield() end end local next = coroutine.wrap(f) while true do next() end
while true do loadstring('return 1') end
return ('a'):rep(100):find(('a*'):rep(20) .. 'b')
return ('a'):rep(1e5):find('[' .. ('b'):rep(1e5) .. 'a]*c')
for i = 1, 100 do redis.call('set', ('a'):rep(6e4) .. i, 1) end return redis.call('keys', '*' .. ('a'):rep(999) .. 'b')
return ('('):rep(3e5):find('%b()')
return ('a'):rep(1e5):gsub('', ('%0'):rep(1e5))
return (''):rep(2^31 - 1)
table.insert({}, -2^31, 1)
local t = {} for i = 1, 1e4 do t[i] = 'count' end while true do table.sort(t) end
return loadstring('if a then ' .. ('elseif a then '):rep(6e4) .. 'end')
local t = {} for i = 1, 15 do t = {t, t, t, t, t, t} end return cmsgpack.pack(t)
local t = {} for i = 1, 60 do t = {t, t} end return cjson.encode(t)
local t = {} for i = 1, 60 do t = {t, t} end return t
";

fn start(data: &Data, options: &str, others: &[u16]) -> (Node, Redis, u16) {
    let [port, redis] = free_ports();
    let options: Vec<String> =
        format!("--redis {redis} {options}").split_whitespace().map(Into::into).collect();
    (Node::start_with(data, port, others, &options), Redis::connect(redis), redis)
}

/// Runs a script. `rest` begins with the number of keys.
fn eval(client: &mut Redis, script: &str, rest: &str) -> String {
    let words: Vec<&str> = ["EVAL", script].into_iter().chain(rest.split(' ')).collect();
    let parts: Vec<String> = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    client.0.get_mut().write_all(format!("*{}\r\n{}", words.len(), parts.concat()).as_bytes()).unwrap();
    client.answer()
}

/// Returns the answer to a request, and the seconds of CPU time that the node has spent on it; 0 except on Linux.
fn with_cpu_time(client: &mut Redis, request: impl FnOnce(&mut Redis) -> String) -> (String, f64) {
    let seconds = |client: &mut Redis| -> f64 {
        let info = client.ask("INFO cpu");
        info.lines().find_map(|line| line.strip_prefix("used_cpu_user:")).unwrap().parse().unwrap()
    };
    let (before, answer) = (seconds(client), request(client));
    (answer, seconds(client) - before)
}

fn check(client: &mut Redis, table: &str) {
    for (script, part) in table.trim().lines().map(|line| line.split_once(" => ").unwrap()) {
        let answer = eval(client, script, "0");
        assert!(answer.contains(part), "{script}: {answer:.300}");
    }
}

#[test]
fn values_errors_and_libraries_are_those_of_redis() {
    let data = Data::new("scripts");
    let (_node, mut client, _) = start(&data, "--script-timeout 20000", &[]);
    check(&mut client, AS_IN_REDIS);
}

#[test]
fn a_script_cannot_escape_or_exhaust_the_node() {
    let data = Data::new("hostile-scripts");
    let (_node, mut client, _) = start(&data, "--script-timeout 20000 --memory 160M", &[]);
    check(&mut client, REFUSED);
    eval(&mut client, "cjson.encode_number_precision(1) redis.setresp(3) collectgarbage('stop')", "0");
    assert_eq!(eval(&mut client, "return {cjson.encode(123), false}", "0"), "[123 (nil)]");
    let deep = "local s = ('x'):rep(1e5) local function f(n) if n > 0 then return 1 + f(n - 1) end \
        for i = 1, 1000 do local garbage = s .. i end return 0 end return f(12000)";
    assert_eq!(eval(&mut client, deep, "0"), ":12000");
    let kib: usize = eval(&mut client, "return gcinfo()", "0")[1..].parse().unwrap();
    assert!(kib < 5_000, "{kib} KiB of garbage");
}

#[test]
fn the_errors_of_a_script_do_not_fill_the_node() {
    let data = Data::new("script-errors");
    let (_node, mut client, _) = start(&data, "--script-timeout 20000 --memory 160M", &[]);
    let script = "local n, kept = ('a'):rep(8000), {} \
        local f = loadstring(('local function N(d) if d == 0 then redis.call() end N(d - 1) end N(18)'):gsub('N', n)) \
        for i = 1, 3000 do kept[i] = coroutine.create(f) assert(not coroutine.resume(kept[i])) end \
        return {coroutine.status(kept[1]), tonumber(redis.call('info'):match('used_memory:(%d+)')) < 1e8}";
    assert_eq!(eval(&mut client, script, "0"), "[dead :1]");
}

#[test]
fn an_endless_script_is_stopped() {
    let data = Data::new("endless-scripts");
    let (_node, mut client, _) = start(&data, "--script-timeout 150", &[]);
    for script in ENDLESS.trim().lines() {
        let (answer, seconds) = with_cpu_time(&mut client, |client| eval(client, script, "0"));
        assert!(answer.contains("--script-timeout"), "{script}: {answer:.300}");
        assert!(seconds < 10.0, "{script}: {seconds} s");
    }
    let members: Vec<String> = (0..20_000).map(|n| n.to_string()).collect();
    client.ask(&format!("SADD s {}", members.join(" ")));
    client.ask("SETRANGE bits 1000000 x");
    for (command, key) in
        [("'ZUNION', 7000", "s"), ("'ZINTERSTORE', 'to', 7000", "s"), ("'BITOP', 'XOR', 'to'", "bits")]
    {
        let script =
            format!("local k = {{}} for i = 1, 7000 do k[i] = '{key}' end redis.call({command}, unpack(k))");
        let (answer, seconds) = with_cpu_time(&mut client, |client| eval(client, &script, "0"));
        assert!(answer.contains("--script-timeout") && seconds < 3.0, "{answer} after {seconds} s");
    }
    assert_eq!(client.ask("EXISTS to"), ":0");
    // The scripts of a transaction share the timeout.
    let (answer, seconds) = with_cpu_time(&mut client, |client| {
        client.ask("MULTI");
        (0..100).for_each(|_| assert_eq!(eval(client, "while true do end", "0"), "+QUEUED"));
        client.ask("EXEC")
    });
    assert_eq!(answer.matches("--script-timeout").count(), 100);
    assert!(seconds < 5.0, "{seconds} s");
}

#[test]
fn a_script_outlasts_its_timeout_while_it_writes_or_the_process_is_paused() {
    let data = Data::new("long-scripts");
    let (node, mut client, _) = start(&data, "--script-timeout 500", &[]);
    let for_a_second = |body: &str| {
        format!(
            "local function now() local t = redis.call('time') return t[1] + t[2] / 1e6 end \
             local stop = now() + 1 while now() < stop do {body} end return 1"
        )
    };
    let writing = for_a_second("for i = 1, 1e4 do end redis.call('incr', 'n')");
    assert_eq!(eval(&mut client, &writing, "0"), ":1");
    client.send(&format!("EVAL {} 0", for_a_second("").replace(' ', "\t")));
    std::thread::sleep(Duration::from_millis(50));
    node.signal("-STOP");
    std::thread::sleep(Duration::from_secs(1));
    node.signal("-CONT");
    assert_eq!(client.answer(), ":1");
}

#[test]
fn peers_and_other_scripts_are_served_between_endless_scripts() {
    let (data, [port, redis]) = (Data::new("scripts-and-peers"), free_ports());
    let (one, mut client, first) = start(&data, "--script-timeout 200", &[]);
    let (two, mut other) = with_redis(&data, port, redis, &[one.port]);
    let answer = eval(&mut client, "redis.call('set', 'kept', 'yes') while true do end", "0");
    assert!(answer.contains("its writes so far remain"), "{answer}");
    two.expect_that("/replicate", |all| all.contains("kept"));
    // These would take more than three minutes.
    let mut hostile = Redis::connect(first);
    (0..1_000).for_each(|_| hostile.send("EVAL while\ttrue\tdo\tend 0"));
    other.ask("SET news 1");
    let begun = Instant::now();
    while eval(&mut client, "return redis.call('get', 'news')", "0") != "1" {
        assert!(begun.elapsed() < Duration::from_secs(20));
    }
}

#[test]
fn a_script_sees_the_names_of_keys_and_selects_for_itself() {
    let data = Data::new("scripts-select");
    let (_node, mut client, _) = start(&data, "", &[]);
    client.ask("SELECT 3");
    let script =
        "redis.call('set', KEYS[1], 3) redis.call('select', 0) redis.call('set', KEYS[1], 0) return KEYS";
    assert_eq!(eval(&mut client, script, "1 name"), "[name]");
    assert_eq!(["GET name", "SELECT 0", "GET name"].map(|command| client.ask(command)), ["3", "+OK", "0"]);
}

#[test]
fn the_cache_of_scripts_is_bounded_and_keeps_loaded_ones() {
    let data = Data::new("scripts-cache");
    let (_node, mut client, _) = start(&data, "--script-timeout 20000", &[]);
    let (loaded, once) =
        (client.ask("SCRIPT LOAD return(1)"), eval(&mut client, "return redis.sha1hex('return')", "0"));
    let exists = format!("SCRIPT EXISTS {loaded} {once}");
    assert_eq!(["EVAL return 0", &exists].map(|command| client.ask(command)), ["(nil)", "[:1 :1]"]);
    for digit in '0'..='9' {
        let script = format!("return #'{}'", digit.to_string().repeat(2 << 20));
        assert_eq!(eval(&mut client, &script, "0"), ":2097152");
    }
    assert_eq!(client.ask(&exists), "[:1 :0]");
    assert!(client.ask(&format!("EVALSHA {once} 0")).starts_with("-NOSCRIPT"));
}

#[test]
fn a_full_node_releases_a_lock() {
    let data = Data::new("scripts-full");
    let (_node, mut client, _) = start(&data, "", &[]);
    assert_eq!(["SET lock me", "CONFIG SET maxmemory 1"].map(|command| client.ask(command)), ["+OK"; 2]);
    assert!(eval(&mut client, "return redis.call('set', 'other', 1)", "0").starts_with("-OOM"));
    let release = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end";
    assert_eq!(eval(&mut client, release, "1 lock me"), ":1");
}

#[test]
fn a_script_gets_quorums_for_undeclared_keys_until_it_has_an_effect() {
    let data = Data::new("scripts-quorum");
    let (_node, mut client, _) = start(&data, "--shards 16", &[]);
    client.ask("REJOIN.CONSISTENCY quorum");
    assert_eq!(eval(&mut client, "return redis.call('incr', '{a}2')", "1 {a}1"), ":1");
    assert_eq!(eval(&mut client, "return redis.call('incr', '{a}2')", "0"), ":2");
    // A script that catches the error must not go on with a wrong picture.
    let sum = "return redis.call('incrby', KEYS[1], tonumber(redis.pcall('get', '{a}2')) or 100)";
    assert_eq!(eval(&mut client, sum, "1 {b}1"), ":2");
    for effect in ["'incr', KEYS[1]", "'publish', 'news', 'x'"] {
        let script = format!("redis.call({effect}) return redis.call('get', '{{a}}2')");
        assert!(eval(&mut client, &script, "1 {b}1").contains("pass the key in KEYS"));
    }
    for request in ["MULTI", "INCR {b}1", "EVAL return(redis.call('get','{a}2')) 0"] {
        client.ask(request);
    }
    assert!(client.ask("EXEC").contains("pass the key in KEYS"));
    assert_eq!(client.ask("GET {b}1"), "4");
}

#[test]
fn an_option_turns_scripts_off() {
    let data = Data::new("no-scripts");
    let (_node, mut client, _) = start(&data, "--no-scripts", &[]);
    for command in ["EVAL return 0", "EVALSHA_RO abc 0", "SCRIPT LOAD return"] {
        assert!(client.ask(command).contains("--no-scripts"), "{command}");
    }
    assert!(client.ask("FCALL name 0").contains("not supported"));
}
