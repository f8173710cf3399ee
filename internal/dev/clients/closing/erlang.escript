#!/usr/bin/env escript
%%! -kernel logger_level none
%% RabbitMQ's own client for Erlang, which shovels and federation use: erlang.escript HOST PORT closings|idle
%% ERL_LIBS names the folder with amqp_client and rabbit_common.
-include_lib("amqp_client/include/amqp_client.hrl").

main([Host, Port, What]) ->
    {ok, _} = application:ensure_all_started(amqp_client),
    Params = #amqp_params_network{host = Host, port = list_to_integer(Port)},
    case What of
        "closings" -> closings(Params);
        "idle" -> idle(Params)
    end.

%% A hundred connections are closed in the midst of publishes, or of deliveries.
closings(Params) ->
    Slowest = lists:max([closing(Params, Round) || Round <- lists:seq(1, 100)]),
    io:format("100 closings while publishing, consuming; the slowest took ~b ms~n", [Slowest div 1000]).

closing(Params, Round) ->
    {ok, Connection} = amqp_connection:start(Params),
    {ok, Channel} = amqp_connection:open_channel(Connection),
    #'queue.declare_ok'{queue = Queue} = amqp_channel:call(Channel, #'queue.declare'{exclusive = true}),
    Publish = #'basic.publish'{routing_key = Queue},
    [ok = amqp_channel:cast(Channel, Publish, #amqp_msg{payload = <<0:8000>>}) || _ <- lists:seq(1, 200)],
    if
        Round rem 2 =:= 0 ->
            #'basic.consume_ok'{} = amqp_channel:subscribe(Channel, #'basic.consume'{queue = Queue}, self()),
            receive {#'basic.deliver'{}, _} -> ok end;
        true -> ok
    end,
    Monitor = monitor(process, Connection),
    {Took, Result} = timer:tc(fun() -> amqp_connection:close(Connection, 10000) end),
    End = receive {'DOWN', Monitor, process, _, Reason} -> Reason end,
    case {Result, End} of
        {ok, {shutdown, normal}} -> Took;
        Bad -> fail("closing ~b: ~p", [Round, Bad])
    end.

%% Twenty idle connections are there when the broker stops; each has to end as one that was told so.
idle(Params) ->
    Monitors = [begin
                    {ok, Connection} = amqp_connection:start(Params),
                    monitor(process, Connection)
                end || _ <- lists:seq(1, 20)],
    io:format("idle~n"),
    Ends = [receive {'DOWN', Monitor, process, _, Reason} -> Reason after 60000 -> hangs end || Monitor <- Monitors],
    case [End || End <- Ends, not told(End)] of
        [] -> io:format("20 idle connections were told that the broker stops~n");
        Bad -> fail("~b of 20 idle connections failed, the first with ~p", [length(Bad), hd(Bad)])
    end.

told({shutdown, {server_initiated_close, 320, _}}) -> true;
told(_) -> false.

fail(Format, Args) ->
    io:format(standard_error, Format ++ "~n", Args),
    halt(1).
