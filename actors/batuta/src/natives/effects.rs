//! Checks the arguments of the functions with effects, and describes each effect for the host.

use super::{EffectFunction, MANY, Native, NativeBody, Outcome, records, sql, strings};
use crate::effect::{ActorTarget, ProgramEffect as Effect, ServiceRequest};
use crate::machine::meter::{Meter, Raised};
use crate::program::Program;
use crate::value::Value;
use std::mem::take;

const CALL_TIMEOUT_MS: u64 = 5_000;
const READ_LIMIT: usize = 100;

const fn effect(
    name: &'static str,
    arity: (usize, usize),
    documentation: &'static str,
    function: EffectFunction,
) -> Native {
    Native::new(name, arity, documentation, NativeBody::Effect(function))
}

#[rustfmt::skip]
pub(super) static NATIVES: &[Native] = &[
    effect("println", (0, MANY), "(println values…)\nPrints a line with spaces between the values.", |a, m, _| strings::spaced(a, |value| value.as_str().is_some(), m).map(Effect::Print)),
    effect("read-line", (0, 0), "(read-line)\nThe next line of the input of `pyralog batuta run`, or nil at its end.", |_, _, _| Ok(Effect::ReadLine)),
    effect("now", (0, 0), "(now)\nMilliseconds since 1970.", |_, _, _| Ok(Effect::Now)),
    effect("random", (0, 0), "(random)\nA float that is at least 0 and less than 1.", |_, _, _| Ok(Effect::Random)),

    effect("spawn", (1, MANY), "(spawn actor state… :on node?)\nStarts an actor with its first state, and returns it.", spawn),
    effect("actor", (2, 2), "(actor kind key)\nThe instance of a durable actor for a key.", keyed_actor),
    effect("send", (2, 2), "(send actor message)\nSends a message and returns :ok.", |a, m, p| Ok(Effect::Send { to: target(&a[0], m, p)?, message: take(&mut a[1]) })),
    effect("send-after", (3, 3), "(send-after ms actor message)\nSends a message later.", |a, m, p| Ok(Effect::SendAfter { delay_ms: delay(&a[0], m)?, to: target(&a[1], m, p)?, message: take(&mut a[2]) })),
    effect("start-timer", (3, 3), "(start-timer name ms message)\nSends a message to the running durable actor later. It replaces a timer with the same name.", |a, m, _| Ok(Effect::StartTimer { name: m.name(&a[0])?, delay_ms: delay(&a[1], m)?, message: take(&mut a[2]) })),
    effect("cancel-timer", (1, 1), "(cancel-timer name)\nCancels the timer of the running durable actor with this name, if there is one.", |a, m, _| m.name(&a[0]).map(Effect::CancelTimer)),
    effect("http/request", (2, 3), "(http/request request actor? message)\nSends a map with :url, and optionally :method, :headers, :secret-headers, :body and :retry-for. The durable actor then gets the message, with {:ok response} or {:error cause} as its last item.", request),
    effect("try-call", (2, 4), "(try-call actor message :within ms?)\n{:ok reply}, or an error such as {:error :timeout}. It waits 5 seconds.", call),
    effect("reply", (1, 2), "(reply to? value)\nAnswers the current call, or the call whose `(caller)` is given.", reply),
    effect("caller", (0, 0), "(caller)\nThe address for a later reply to the current call, or nil.", |_, _, _| Ok(Effect::Caller)),
    effect("self", (0, 0), "(self)\nThe running actor.", |_, _, _| Ok(Effect::SelfActor)),
    effect("register", (2, 2), "(register name actor)\nGives an actor a name, which `send` and `call` accept.", |a, m, p| Ok(Effect::Register { name: m.name(&a[0])?, actor: target(&a[1], m, p)? })),
    effect("whereis", (1, 1), "(whereis name)\nThe actor with this name, or nil.", |a, m, _| Ok(Effect::Whereis { name: m.name(&a[0])? })),
    effect("monitor", (1, 1), "(monitor actor)\nRequests the message [:exit actor reason] when the actor has ended.", |a, m, p| target(&a[0], m, p).map(Effect::Monitor)),
    effect("link", (1, 2), "(link a b?)\nA fault of one actor ends the other. The second is the running one unless it is given.", |a, m, p| Ok(Effect::Link(target(&a[0], m, p)?, a.get(1).map(|other| target(other, m, p)).transpose()?))),
    effect("exit", (1, 2), "(exit actor? reason)\nEnds an actor, or the running one. Reasons other than :normal and :shutdown count as a fault.", exit),
    effect("%receive", (2, 2), "", receive),
    effect("%accept", (1, 1), "", |a, m, _| Ok(Effect::Accept { index: m.amount(&a[0])? })),

    effect("query", (1, MANY), "(query sql parameters…)\nThe rows of SQL text with $1, $2 …, or of a query vector, as maps.", query),
    effect("append-record", (2, 2), "(append-record log record)\nAppends a map with :value, and optionally :key, :headers, :timestamp and :partition. A record that was read is copied whole.", |a, m, _| records::append_record(a, m)),
    effect("%append-record", (2, 2), "", |a, m, _| records::append_record(a, m)),
    effect("append-value", (2, 2), "(append-value log value)\nAppends a record without a key. Strings and bytes are stored unchanged, other values as JSON.", |a, m, _| records::append_value(a, m)),
    effect("append", (2, 2), "(append log data)\nFor older programs: `append-record` if the data looks like a record, else `append-value`.", |a, m, _| records::append(a, m)),
    effect("insert!", (2, 2), "(insert! log data)\nThe same as `append`.", |a, m, _| records::append(a, m)),
    effect("get-record", (2, 2), "(get-record log key)\nThe latest record with the key, or nil.", |a, m, _| Ok(Effect::GetRecord { log: m.name(&a[0])?, key: records::key_bytes(&a[1], m)? })),
    effect("read", (1, 7), "(read log :partition 0 :from 0 :limit 100)\nRecords from an offset on.", read),
    effect("%begin-procedure", (0, 0), "", |_, _, _| Ok(Effect::BeginProcedure)),
    effect("%end-procedure", (2, 2), "", |a, _, _| Ok(Effect::EndProcedure { savepoint: take(&mut a[0]), has_failed: matches!(a[1].as_result(), Some(Err(_))) })),
    effect("scarab-id", (0, 0), "(scarab-id)\nA new id that is unique in the cluster.", |_, _, _| Ok(Effect::ScarabId)),
    effect("timestamp", (0, 0), "(timestamp)\nA strict timestamp: it is greater than all earlier ones in the cluster.", |_, _, _| Ok(Effect::Timestamp)),
    effect("next-counter", (1, 1), "(next-counter name)\nThe next value of a counter of the cluster.", |a, m, _| m.name(&a[0]).map(Effect::NextCounter)),
    effect("counter-value", (1, 1), "(counter-value name)\nThe current value of a counter of the cluster.", |a, m, _| m.name(&a[0]).map(Effect::CounterValue)),

    effect("find-actors", (1, 1), "(find-actors flock)\nThe members of a flock or a pattern.", |a, _, _| Ok(Effect::FindActors { pattern: take(&mut a[0]) })),
    effect("deploy-map", (2, 5), "(deploy-map flock f items? :every ms?)\nA view of the result of f for each member.", deploy_map),
    effect("deploy-reduce", (4, 6), "(deploy-reduce flock op start f :every ms?)\nA view of the results of f for all members, folded with op.", deploy_reduce),
    effect("deref", (1, 1), "(deref view) or @view\nThe current value of a view.", |a, _, _| Ok(Effect::Deref(take(&mut a[0])))),
    effect("watch", (1, 1), "(watch view)\nRequests [:initial m v], [:added m v] and [:removed m] for the members of a view.", |a, _, _| Ok(Effect::Watch(take(&mut a[0])))),

    effect("actors", (0, 0), "(actors)\nDescribes all actors.", |_, _, _| Ok(Effect::Actors)),
    effect("inspect", (1, 1), "(inspect actor)\nDescribes an actor: its state, its mailbox and its dropped messages.", |a, m, p| target(&a[0], m, p).map(Effect::Inspect)),
    effect("trace", (1, 1), "(trace actor)\nPrints every message that the actor takes.", |a, m, p| Ok(Effect::Trace { actor: target(&a[0], m, p)?, on: true })),
    effect("untrace", (1, 1), "(untrace actor)\nEnds `trace`.", |a, m, p| Ok(Effect::Trace { actor: target(&a[0], m, p)?, on: false })),
];

fn target(value: &Value, meter: &Meter, program: &Program) -> Outcome<ActorTarget> {
    match value {
        Value::Actor(address) => Ok(ActorTarget::Address(address.as_str().to_owned())),
        Value::Definition(name) => match (name.as_str(), program.declarations.actor(name.as_str()))
        {
            (name, Some(actor)) if actor.durable => {
                Err(Raised::from(format!("{name} is durable and has an instance for each key"))
                    .help(format!("use `(actor {name} key)`")))
            }
            (name, Some(actor)) if !actor.state.is_empty() => {
                Err(Raised::from(format!("{name} has state, so it must be spawned first"))
                    .help(format!("use the result of `(spawn {name} {})`", actor.state.join(" "))))
            }
            (name, _) => Ok(ActorTarget::Definition(name.to_owned())),
        },
        _ => value
            .as_name()
            .map(|name| ActorTarget::Name(name.to_owned()))
            .ok_or_else(|| meter.needs("an actor or its name", value)),
    }
}

fn milliseconds(value: &Value, meter: &Meter) -> Outcome<u64> {
    meter.natural(value, "a number of milliseconds")
}

/// A negative delay comes from a deadline in the past, which is due at once.
fn delay(value: &Value, meter: &Meter) -> Outcome<u64> {
    if value.as_int().is_some_and(i64::is_negative) { Ok(0) } else { milliseconds(value, meter) }
}

/// The values of keyword arguments, in the order of `known`.
fn options<'v, const N: usize>(
    arguments: &'v [Value],
    known: [&str; N],
    meter: &Meter,
) -> Outcome<[Option<&'v Value>; N]> {
    let mut values = [None; N];
    for pair in arguments.chunks(2) {
        let index = known.iter().position(|name| pair[0].as_keyword() == Some(name));
        let index = index.ok_or_else(|| {
            meter.needs(&format!("the option :{}", known.join(" or :")), &pair[0])
        })?;
        values[index] =
            Some(pair.get(1).ok_or_else(|| format!("the option {} has no value", pair[0]))?);
    }
    Ok(values)
}

fn spawn(arguments: &mut [Value], meter: &mut Meter, program: &Program) -> Outcome<Effect> {
    let Value::Definition(name) = &arguments[0] else {
        return Err(meter.needs("the name of a `defactor`", &arguments[0]));
    };
    let name = name.as_str().to_owned();
    let Some(actor) = program.declarations.actor(&name) else {
        return match (program.declarations.supervisor(&name), arguments.len()) {
            (Some(_), 1) => Ok(Effect::StartSupervisor { name }),
            (Some(_), _) => Err(format!("the supervisor {name} takes no arguments").into()),
            (None, _) => Err(format!("the program has no actor {name}").into()),
        };
    };
    if actor.durable {
        return Err(Raised::from(format!("{name} is durable and cannot be spawned"))
            .help(format!("use `(actor {name} key)`")));
    }
    let (state, node) = match &mut arguments[1..] {
        [state @ .., option, node]
            if state.len() == actor.state.len() && option.as_keyword() == Some("on") =>
        {
            (state, Some(take(node)))
        }
        state => (state, None),
    };
    if state.len() != actor.state.len() {
        return Err(Raised::from(super::arity_message(
            &name,
            &actor.state.len().to_string(),
            state.len(),
        ))
        .help(format!("its state is [{}]", actor.state.join(" "))));
    }
    Ok(Effect::Spawn { actor: name, arguments: state.iter_mut().map(take).collect(), node })
}

fn keyed_actor(arguments: &mut [Value], meter: &mut Meter, program: &Program) -> Outcome<Effect> {
    let name = if let Value::Definition(name) = &arguments[0] {
        Some(name.as_str())
    } else {
        arguments[0].as_name()
    };
    match name.and_then(|name| program.declarations.actor(name)).filter(|actor| actor.durable) {
        Some(actor) => {
            Ok(Effect::KeyedActor { actor: actor.name.clone(), key: take(&mut arguments[1]) })
        }
        None => Err(meter.needs("the name of a `defactor` with `:durable true`", &arguments[0])),
    }
}

fn call(arguments: &mut [Value], meter: &mut Meter, program: &Program) -> Outcome<Effect> {
    meter.function = "call";
    let [within] = options(&arguments[2..], ["within"], meter)?;
    let timeout_ms = within.map_or(Ok(CALL_TIMEOUT_MS), |within| milliseconds(within, meter))?;
    Ok(Effect::Call {
        to: target(&arguments[0], meter, program)?,
        message: take(&mut arguments[1]),
        timeout_ms,
    })
}

fn request(arguments: &mut [Value], meter: &mut Meter, program: &Program) -> Outcome<Effect> {
    let entries =
        arguments[0].entries().ok_or_else(|| meter.needs("a map with :url", &arguments[0]))?;
    let fields: Vec<Value> =
        entries.flat_map(|(key, value)| [key.clone(), value.clone()]).collect();
    let [url, method, given, secret, body, retry_for] = options(
        &fields,
        ["url", "method", "headers", "secret-headers", "body", "retry-for"],
        meter,
    )?;
    let url =
        url.and_then(Value::as_str).ok_or_else(|| meter.needs("a map with :url", &arguments[0]))?;
    let mut headers = headers_of(given, "a map as :headers", meter)?;
    let body = body.filter(|body| !matches!(body, Value::Nil));
    let is_json = body.is_some_and(|body| body.as_str().is_none() && body.as_bytes().is_none());
    if is_json && headers.iter().all(|(name, _)| !name.eq_ignore_ascii_case("content-type")) {
        headers.push(("content-type".to_owned(), "application/json".to_owned()));
    }
    let usual = if body.is_some() { "POST" } else { "GET" };
    let request = ServiceRequest {
        method: method
            .map_or(Ok(usual.to_owned()), |method| meter.name(method))?
            .to_ascii_uppercase(),
        url: url.to_owned(),
        headers,
        secret_headers: headers_of(secret, "a map as :secret-headers", meter)?,
        body: body.map_or(Ok(Vec::new()), |body| records::payload(body, meter))?,
        retry_for_ms: retry_for.map(|time| milliseconds(time, meter)).transpose()?,
    };
    let (message, rest) = arguments.split_last_mut().expect("the arity is checked");
    let to = rest.get(1).map(|to| target(to, meter, program)).transpose()?;
    Ok(Effect::Request { request: Box::new(request), to, message: take(message) })
}

fn headers_of(
    given: Option<&Value>,
    expected: &str,
    meter: &mut Meter,
) -> Outcome<Vec<(String, String)>> {
    let Some(given) = given else { return Ok(Vec::new()) };
    let mut headers = Vec::new();
    for (name, value) in given.entries().ok_or_else(|| meter.needs(expected, given))? {
        let text = value
            .as_str()
            .ok_or_else(|| meter.needs("a string as the value of a header", value))?;
        headers.push((meter.name(name)?, text.to_owned()));
    }
    Ok(headers)
}

fn reply(arguments: &mut [Value], meter: &mut Meter, _: &Program) -> Outcome<Effect> {
    let (value, to) = arguments.split_last_mut().expect("the arity is checked");
    let address = |to: &Value| {
        to.as_actor()
            .map(str::to_owned)
            .ok_or_else(|| meter.needs("the result of `(caller)` for a call", to))
    };
    Ok(Effect::Reply { to: to.first().map(address).transpose()?, value: take(value) })
}

fn exit(arguments: &mut [Value], meter: &mut Meter, program: &Program) -> Outcome<Effect> {
    let (reason, actor) = arguments.split_last_mut().expect("the arity is checked");
    Ok(Effect::Exit {
        actor: actor.first().map(|actor| target(actor, meter, program)).transpose()?,
        reason: take(reason),
    })
}

fn receive(arguments: &mut [Value], meter: &mut Meter, _: &Program) -> Outcome<Effect> {
    meter.function = ":after";
    let timeout_ms = (!matches!(arguments[1], Value::Nil))
        .then(|| milliseconds(&arguments[1], meter))
        .transpose()?;
    Ok(Effect::Receive { index: meter.amount(&arguments[0])?, timeout_ms })
}

fn query(arguments: &mut [Value], meter: &mut Meter, _: &Program) -> Outcome<Effect> {
    let statement = sql::statement(&arguments[0], meter)?;
    let sql = statement.field("sql").and_then(Value::as_str).unwrap_or_default().to_owned();
    let bound = statement.field("parameters").and_then(Value::items).into_iter().flatten();
    let parameter = |value: &Value| match value {
        _ if let Some(name) = value.as_keyword() => Ok(Value::string(name)),
        Value::Nil | Value::Bool(_) | Value::Bytes(_) => Ok(value.clone()),
        _ if value.as_str().is_some() || crate::value::number::is_number(value) => {
            Ok(value.clone())
        }
        _ => Err(meter.needs("nil, booleans, numbers, strings or bytes as parameters", value)),
    };
    Ok(Effect::Query {
        sql,
        parameters: bound.chain(&arguments[1..]).map(parameter).collect::<Outcome<_>>()?,
    })
}

fn read(arguments: &mut [Value], meter: &mut Meter, _: &Program) -> Outcome<Effect> {
    let [partition, from, limit] = options(&arguments[1..], ["partition", "from", "limit"], meter)?;
    Ok(Effect::Read {
        log: meter.name(&arguments[0])?,
        partition: partition
            .map_or(Ok(0), |number| meter.natural(number, "the number of a partition"))?,
        offset: from.map_or(Ok(0), |offset| meter.natural(offset, "an offset"))?,
        limit: limit.map_or(Ok(READ_LIMIT), |limit| meter.natural(limit, "a number of records"))?,
    })
}

fn interval(arguments: &[Value], meter: &Meter) -> Outcome<Option<u64>> {
    let [every] = options(arguments, ["every"], meter)?;
    every.map(|every| milliseconds(every, meter)).transpose()
}

fn deploy_map(arguments: &mut [Value], meter: &mut Meter, _: &Program) -> Outcome<Effect> {
    let has_items = arguments.len() % 2 == 1;
    let every_ms = interval(&arguments[2 + usize::from(has_items)..], meter)?;
    let items = has_items
        .then(|| super::sequences::elements(take(&mut arguments[2]), meter))
        .transpose()?
        .map(Value::Vector);
    Ok(Effect::DeployMap {
        pattern: take(&mut arguments[0]),
        function: take(&mut arguments[1]),
        items,
        every_ms,
    })
}

fn deploy_reduce(arguments: &mut [Value], meter: &mut Meter, _: &Program) -> Outcome<Effect> {
    let every_ms = interval(&arguments[4..], meter)?;
    let [pattern, operator, start, function] =
        [0, 1, 2, 3].map(|index| take(&mut arguments[index]));
    Ok(Effect::DeployReduce { pattern, operator, start, function, every_ms })
}
